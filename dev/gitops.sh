#!/usr/bin/env bash
# Whether GitOps tools understand what is there for them: the examples fit the schemas of Argo CD and Flux, Argo CD's health
# check says what it should (the script runs in Lua, as it does there), and Kustomize builds what it is to build.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=dev/lib.sh
. dev/lib.sh
schemas="$(cd dev/gitops && node_modules gitops "fetching schemas of Argo CD and Flux")"
node dev/gitops/check.mjs "$schemas" manifests/gitops/flux/*.yaml manifests/gitops/argocd/applications.yaml
"$(dev/debian/fetch.sh lua5.3)/lua5.3" tests/gitops/health.lua manifests/gitops/argocd/health.lua
kubectl="$(dev/kubernetes/build.sh kubectl)/kubectl"

# kinds: how many objects there are in what is read.
kinds() { grep -c '^kind: '; }

[ "$("$kubectl" kustomize manifests | kinds)" = "$(kinds <manifests/baton.yaml)" ] ||
  die "manifests/kustomization.yaml does not build what manifests/baton.yaml has"
checks="$("$kubectl" kustomize manifests/gitops/argocd | grep -c 'baton.dev_Mysql')"
# Argo CD takes what has no status for healthy.
[ "$checks" = "$(grep -l 'subresources:' crds/*.yaml | wc -l)" ] ||
  die "manifests/gitops/argocd has $checks health checks: one for each resource with a status is needed"
