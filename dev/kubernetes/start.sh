#!/bin/bash
# Makes the cluster that which.sh chooses ready for use, whatever kind it is.
set -euo pipefail
# shellcheck source=dev/lib.sh
. "$(dirname "$0")/../lib.sh"

kube="$BATON_ROOT/dev/kubernetes"
kubectl() { "$kube/run.sh" kubectl "$@"; }

case "$("$kube/which.sh")" in
  local) exec "$kube/up.sh" ;;
  context)
    kubectl --request-timeout 60s get --raw /readyz >/dev/null || die "the cluster of context $CONTEXT is not ready"
    say "- using context $CONTEXT"
    ;;
esac
