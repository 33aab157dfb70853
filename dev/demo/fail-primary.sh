#!/bin/bash
# Kills or freezes the primary's mysqld. Waits for the failover, and until the old primary is a replica or is replaced.
#
# usage: dev/demo/fail-primary.sh kill|freeze [END OF THE STEP'S NAME]
set -euo pipefail
# shellcheck source=dev/demo/lib.sh
. "$(dirname "$0")/lib.sh"

case ${1:-} in
  kill) name=KILL ;;
  freeze) name=STOP ;;
  *) die "usage: dev/demo/fail-primary.sh kill|freeze" ;;
esac

before="$(shop)"
pod="$(query primary_pod <<<"$before")"
previous="$(jq .status.lastFailover.record <<<"$before")"

begin_step "$1 the primary, $pod${2:-}"
signal "$name" "$pod"
# On a small machine, polling with kubectl would take a core from the failover.
sleep 2
follow "the failover" '.status.lastFailover | .record != '"$previous"' and (.phase | IN("Succeeded", "Failed", "Refused"))'
read -r record phase < <(shop | jq -r '.status.lastFailover | "\(.record) \(.phase)"')
[ "$phase" = Succeeded ] || die "the failover ended as $phase; for details, run: dev/kubectl -n $demo get mysqlfailover $record -o yaml"
await_writes
say "  MysqlFailover $record succeeded, and writes are confirmed again"
if [ "$1" = freeze ]; then
  say "  resuming $pod, which is still configured as the primary"
  signal CONT "$pod"
fi
acknowledge_failovers
end_step
