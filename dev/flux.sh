#!/usr/bin/env bash
# What Flux makes of the examples for it, on a control plane alone: its own definitions, with their rules, take them, and it builds
# the clusters of a folder as it would apply them.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=dev/lib.sh
. dev/lib.sh
flux="$(dev/conda/fetch.sh flux)/flux"
examples=manifests/gitops/flux
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT

"$flux" install --export >"$work/all.yaml"
# Its controllers would find no node to run on.
awk 'BEGIN { RS = "---\n"; ORS = "---\n" } /\nkind: (CustomResourceDefinition|Namespace)\n/' "$work/all.yaml" >"$work/definitions.yaml"
kubectl apply --server-side --filename "$work/definitions.yaml" >/dev/null
kubectl wait --for condition=Established --timeout 30s crd --all >/dev/null
kubectl apply --server-side --dry-run=server --filename "$examples"

mkdir "$work/clusters"
cp manifests/examples/existing-servers.yaml "$work/clusters/"
built="$("$flux" build kustomization mysql-clusters --dry-run --path "$work/clusters" --kustomization-file "$examples/clusters.yaml")"
grep -q '^kind: MysqlCluster$' <<<"$built" || die "Flux does not build the cluster: $built"
say "Flux accepts the examples"
kubectl delete --wait=false --filename "$work/definitions.yaml" >/dev/null
