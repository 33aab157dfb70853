#!/bin/bash
# Removes the cluster that start.sh created. A cluster named by CONTEXT belongs to the user and is kept.
set -euo pipefail
# shellcheck source=dev/lib.sh
. "$(dirname "$0")/../lib.sh"

kube="$BATON_ROOT/dev/kubernetes"
case "$("$kube/which.sh")" in
  local) exec "$kube/down.sh" ;;
  context) say "- leaving the cluster of context $CONTEXT as it is" ;;
esac
