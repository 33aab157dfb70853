#!/usr/bin/env bash
# The chart's life with real Helm on a real API server: installed, upgraded with other values, rolled back, uninstalled and
# installed again. Definitions go with the chart, and what people made stays. Needs no node, as nothing has to run: what the
# pods make of it is for tests/e2e.
#
# usage: dev/kubernetes/enter.sh dev/lifecycle.sh     after dev/kubernetes/up.sh --control-plane
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=dev/lib.sh
. dev/lib.sh
[ -n "${KUBECONFIG:-}" ] || die "usage: dev/kubernetes/enter.sh dev/lifecycle.sh"

namespace=lifecycle
definition=mysqlclusters.mysql.baton.dev
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT

# release COMMAND ARGUMENTS...: helm on the one release.
release() {
  local command=$1
  shift
  say "- helm $command"
  helm "$command" baton "$@" --namespace "$namespace" >"$work/said" 2>&1 || die "helm $command: $(cat "$work/said")"
}

# is WHAT EXPECTED COMMAND...: COMMAND says EXPECTED.
is() {
  local what=$1 expected=$2 said
  shift 2
  said="$("$@" 2>&1)" || true
  [ "$said" = "$expected" ] || die "$what: expected '$expected', found '$said'"
}

# field OBJECT PATH
field() { kubectl --namespace "$namespace" get "$1" --output "jsonpath=$2"; }
tier() { field deployment/baton '{.spec.template.spec.containers[0].env[?(@.name=="BATON_LEASE_TIER")].value}'; }
short_name() { field "crd/$definition" '{.spec.names.shortNames[0]}'; }
count() { kubectl get "$@" --selector app.kubernetes.io/instance=baton --output name --ignore-not-found | wc -l; }

# state NAME SHORT TIER CLUSTERROLES: what the release has made.
state() {
  is "$1: short name" "$2" short_name
  is "$1: tier of the Lease" "$3" tier
  is "$1: ClusterRoles" "$4" count clusterroles
  is "$1: the cluster" "$cluster" field mysqlcluster/shop '{.metadata.uid}'
}

# The chart as an earlier version might have been.
cp -r charts/baton "$work/earlier"
sed -i 's/- myc$/- oldmyc/' "$work/earlier/templates/crds/$definition.yaml"

release install "$work/earlier" --create-namespace
kubectl wait --for condition=Established "crd/$definition" --timeout 30s >/dev/null
kubectl apply --server-side --namespace "$namespace" --filename manifests/examples/existing-servers.yaml >/dev/null
cluster="$(field mysqlcluster/shop '{.metadata.uid}')"
state installed oldmyc Fast 5

release upgrade charts/baton --set "namespaces={$namespace}" --set lease.tier=Standard
state upgraded myc Standard 4
is "upgraded: Roles instead" 2 count roles --namespace "$namespace"

release rollback 1
state "rolled back" oldmyc Fast 5

release uninstall
is "uninstalled: the operator" 0 count deployments --namespace "$namespace"
is "uninstalled: the cluster" "$cluster" field mysqlcluster/shop '{.metadata.uid}'

release install charts/baton
state "installed again" myc Fast 5

release uninstall
# Each kind is asked for once before it goes: the API server begins to serve one when it is first asked, and a deletion that
# finds it at that may be forgotten for minutes.
kinds="$(kubectl get --filename crds/ --output 'jsonpath={.items[*].metadata.name}')"
kubectl get "${kinds// /,}" --all-namespaces --chunk-size=0 >/dev/null
kubectl delete --filename crds/ --timeout 400s >/dev/null
kubectl delete namespace "$namespace" --wait=false >/dev/null
