#!/bin/bash
# Prints the Kubernetes that BATON_KUBERNETES selects:
#   1.34     prebuilt, from conda-forge; the default if micromamba is installed
#   1.30     prebuilt, from conda-forge; the oldest supported version, as a control plane only
#   source   built from the Go modules in localkube/go.mod; the default without micromamba
set -euo pipefail

case "${BATON_KUBERNETES:-}" in
  1.30 | 1.34 | source) echo "$BATON_KUBERNETES" ;;
  '') if command -v micromamba >/dev/null; then echo 1.34; else echo source; fi ;;
  *)
    echo "error: BATON_KUBERNETES is '$BATON_KUBERNETES'; use 1.30, 1.34 or source" >&2
    exit 1
    ;;
esac
