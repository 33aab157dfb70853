#!/bin/bash
# Says which cluster the demo, dev/kubectl and dev/helm use:
#   context   the one that CONTEXT=NAME names. The ambient current context is never
#             used, so that the demo cannot run in production by accident.
#   local     otherwise: the local Kubernetes that dev/kubernetes/up.sh starts.
if [ -n "${CONTEXT:-}" ]; then echo context; else echo local; fi
