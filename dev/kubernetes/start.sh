#!/bin/bash
# Makes the cluster that which.sh chooses ready for use, whatever kind it is.
set -euo pipefail
# shellcheck source=dev/lib.sh
. "$(dirname "$0")/../lib.sh"
# shellcheck source=dev/wait.sh
. "$BATON_ROOT/dev/wait.sh"

kube="$BATON_ROOT/dev/kubernetes"
kubectl() { "$kube/run.sh" kubectl "$@"; }
nodes_ready() { kubectl wait nodes --all --for=condition=Ready --timeout=5s >/dev/null 2>&1; }
system_progress() { pod_progress kube-system; }

case "$("$kube/which.sh")" in
  local) exec "$kube/up.sh" ;;
  kind)
    kind get clusters 2>/dev/null | grep -qx "$BATON_NAME" ||
      step "creating the kind cluster $BATON_NAME (about 1 min)" "$BATON_CACHE/logs/kind.log" \
        kind create cluster --name "$BATON_NAME" --kubeconfig "$BATON_RUN/kubeconfig-kind"
    wait_until "the node of the kind cluster" system_progress nodes_ready
    ;;
  context)
    kubectl --request-timeout 60s get --raw /readyz >/dev/null || die "the cluster of context $CONTEXT is not ready"
    say "- using context $CONTEXT"
    ;;
esac
