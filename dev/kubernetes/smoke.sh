#!/bin/bash
# Shows that the running local cluster does what a cluster must: node Ready, a Job
# that completes, Service addresses, DNS, the API from inside a pod, logs and exec.
set -euo pipefail
# shellcheck source=dev/kubernetes/cluster.sh
. "$(dirname "$0")/cluster.sh"

kubectl() { "$kube/enter.sh" kubectl "$@"; }
progress() { pod_progress smoke; }
removed() { ! kubectl get namespace smoke >/dev/null 2>&1; }
completed() { [ "$(kubectl -n smoke get job client --output 'jsonpath={.status.succeeded}')" = 1 ]; }

# expect WHAT LINE: LINE must be in the log of the client.
expect() {
  grep -Fq "$2" <<<"$client_log" || die "$1 failed: no '$2' in the client log: $client_log"
  say "  ok: $1"
}

explain() {
  kubectl -n smoke get pods -o wide
  kubectl -n smoke logs job/client --tail=20
  kubectl -n smoke get events
}

clean_up() { kubectl delete namespace smoke --wait=false >/dev/null 2>&1 || true; }

CONTEXT='' CLUSTER=local "$BATON_ROOT/dev/images/load.sh" mysql
start=$(now_ms)
wait_for "the node" kubelet node_ready
say "  ok: node Ready"
clean_up
wait_until "the removal of the previous run" progress removed
trap clean_up EXIT
kubectl apply -f "$kube/smoke.yaml" >/dev/null
wait_until "the Job" progress completed || die "the Job did not complete: $(explain)"
say "  ok: Job complete"
client_log="$(kubectl -n smoke logs job/client)"
expect "Service address and DNS" "service: served"
expect "DNS search path" "short name: served"
expect "API from inside a pod" "api: HTTP/1.0 200 OK"
[ "$(kubectl -n smoke logs web)" = listening ] || die "the log of the web pod has unexpected content"
say "  ok: logs"
[ "$(kubectl -n smoke exec web -- cat /tmp/index.html)" = served ] || die "exec failed"
say "  ok: exec"
say "- smoke test passed in $(seconds_since "$start") s"
