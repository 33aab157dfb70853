#!/bin/bash
# Runs a command (kubectl, helm, a test) against the cluster that which.sh chooses:
# its KUBECONFIG holds that one cluster and nothing else.
#
# usage: [CONTEXT=NAME] dev/kubernetes/run.sh COMMAND...
set -euo pipefail
# This precedes lib.sh, which macOS's bash cannot run.
if [ -z "${CONTEXT:-}${BATON_INSTANCE:-}" ] && [ "${CLUSTER:-}" != local ] && [ -d "$(dirname "$0")/../../.run-kind" ]; then
  exec "$(dirname "$0")/../docker.sh" run "$@"
fi
# shellcheck source=dev/lib.sh
. "$(dirname "$0")/../lib.sh"

target="$("$BATON_ROOT/dev/kubernetes/which.sh")"
[ "$target" != local ] || exec "$BATON_ROOT/dev/kubernetes/enter.sh" "$@"

for program in kubectl helm; do
  command -v "$program" >/dev/null || PATH="$PATH:$("$BATON_ROOT/dev/kubernetes/build.sh" "$program")"
done
mkdir -p "$BATON_RUN"
config="$BATON_RUN/kubeconfig-$target"
umask 077
kubectl config view --context="$CONTEXT" --minify --flatten --raw >"$config"
KUBECONFIG="$config" exec "$@"
