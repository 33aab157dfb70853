#!/bin/bash
# Checks that the running API server accepts the plain manifests and the chart with all options, by server-side dry runs.
# Also checks that the oldest version the chart supports is one that up.sh can start.
#
# usage: dev/kubernetes/enter.sh dev/kubernetes/check-manifests.sh     after dev/kubernetes/up.sh --control-plane
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=dev/lib.sh
. dev/lib.sh
[ -n "${KUBECONFIG:-}" ] || die "usage: dev/kubernetes/enter.sh dev/kubernetes/check-manifests.sh"

kube() { kubectl --request-timeout 120s "$@"; }
validate() { kube apply --server-side --force-conflicts --dry-run=server --validate=strict --filename "$1" >/dev/null; }

minimum="$(sed -nE 's/^kubeVersion: ">=([0-9]+\.[0-9]+)\..*/\1/p' charts/baton/Chart.yaml)"
oldest="$(grep -oP "kubernetes-server=\K\d+\.\d+" dev/conda/fetch.sh | sort -V | sed -n 1p)"
[ "$minimum" = "$oldest" ] || die "the chart supports Kubernetes $minimum, but the oldest in dev/conda/fetch.sh is $oldest"

# A dry run needs its namespaces to exist. They stay, empty.
for namespace in baton shop billing; do
  kube get namespace "$namespace" >/dev/null 2>&1 || kube create namespace "$namespace" >/dev/null
done
for manifest in manifests/baton*.yaml; do validate "$manifest"; done
# PodMonitor is defined by the Prometheus Operator, not by Kubernetes.
awk -v RS='\n---\n' -v ORS='\n---\n' '!/apiVersion: monitoring.coreos.com/' tests/chart/everything.yaml | validate -
say "- Kubernetes $(kube get --raw /version | jq -r .gitVersion) accepts the manifests"
