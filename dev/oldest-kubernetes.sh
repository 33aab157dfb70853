#!/bin/bash
# Tests the oldest Kubernetes that the chart supports. A real API server of that version must accept the manifests,
# and must accept and reject the examples in tests/api like the current version. Needs root and micromamba.
#
# usage: dev/oldest-kubernetes.sh [COMMAND...]   COMMAND replaces the test of the examples, and gets KUBECONFIG
set -euo pipefail
self="$(readlink -f "$0")"
cd "$(dirname "$self")/.."
# shellcheck source=dev/lib.sh
. dev/lib.sh

if [ "${1:-}" != --inside ]; then
  for program in etcd kube-apiserver kubectl; do PATH="$(dev/conda/fetch.sh "$program"):$PATH"; done
  work="$(mktemp -d)"
  trap 'rm -rf "$work"' EXIT
  # The network namespace makes fixed ports safe. The PID namespace ends the servers with the script.
  unshare --net --pid --mount-proc --fork --kill-child "$self" --inside "$work" "$@"
  exit
fi
work=$2
shift 2
[ "$#" -gt 0 ] || set -- cargo test --features testing --test cluster -- cel::

minimum="$(sed -nE 's/^kubeVersion: ">=([0-9]+\.[0-9]+)\..*/\1/p' charts/baton/Chart.yaml)"
[[ "$(kube-apiserver --version)" == *" v$minimum."* ]] ||
  die "the chart supports Kubernetes $minimum, but dev/conda/fetch.sh pins $(kube-apiserver --version)"

ip link set lo up
token="$(openssl rand -hex 16)"
echo "$token,admin,admin,system:masters" >"$work/tokens.csv"
openssl req -x509 -newkey rsa:2048 -nodes -days 1 -subj /CN=localhost -addext subjectAltName=IP:127.0.0.1 \
  -addext basicConstraints=critical,CA:FALSE -keyout "$work/tls.key" -out "$work/tls.crt" 2>/dev/null
etcd --data-dir "$work/etcd" >"$work/etcd.log" 2>&1 &
kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --advertise-address 127.0.0.1 \
  --endpoint-reconciler-type none --service-cluster-ip-range 10.96.0.0/24 \
  --tls-cert-file "$work/tls.crt" --tls-private-key-file "$work/tls.key" \
  --token-auth-file "$work/tokens.csv" --authorization-mode RBAC \
  --service-account-issuer https://localhost --service-account-key-file "$work/tls.key" \
  --service-account-signing-key-file "$work/tls.key" >"$work/kube-apiserver.log" 2>&1 &

export KUBECONFIG="$work/kubeconfig" KUBECACHEDIR="$work/cache"
cat >"$KUBECONFIG" <<CONFIG
apiVersion: v1
kind: Config
current-context: oldest
clusters: [{name: oldest, cluster: {server: "https://127.0.0.1:6443", certificate-authority: "$work/tls.crt"}}]
users: [{name: admin, user: {token: "$token"}}]
contexts: [{name: oldest, context: {cluster: oldest, user: admin}}]
CONFIG
deadline=$((SECONDS + 120))
until kubectl --request-timeout 5s get namespace default >/dev/null 2>&1; do
  [ "$SECONDS" -lt "$deadline" ] || die "the API server did not start in 120 s: $(tail -n 20 "$work"/*.log)"
  sleep 0.5
done

apply() { kubectl --request-timeout 60s apply --server-side --validate=strict "$@" >/dev/null; }
apply --filename manifests/baton.yaml
kubectl wait --for condition=Established --timeout 60s crd --all >/dev/null
for namespace in shop billing; do kubectl --request-timeout 60s create namespace "$namespace" >/dev/null; done
apply --dry-run=server --filename <(
  # PodMonitor is defined by the Prometheus Operator, not by Kubernetes.
  awk -v RS='\n---\n' -v ORS='\n---\n' '!/apiVersion: monitoring.coreos.com/' tests/chart/everything.yaml
)
# With the chart's default values, the admission policy rejects every example that has hooks.
kubectl --request-timeout 60s delete validatingadmissionpolicybinding baton-hooks >/dev/null
say "- Kubernetes $minimum accepts the manifests"
"$@"
