#!/bin/bash
# Waits until the failed server has returned and is fenced, and prints whether it became a replica or was quarantined for
# errant transactions. Rebuilds a quarantined server.
#
# usage: dev/demo/return.sh KILL|STOP
set -euo pipefail
# shellcheck source=dev/demo/lib.sh
. "$(dirname "$0")/lib.sh"

signal="${1:?usage: dev/demo/return.sh KILL|STOP}"
pod="$(jq -r .pod "$results/$signal.json")"
address="$(address_of "$pod")"
hint="dev/kubectl -n $demo describe mysqlcluster $cluster; dev/kubectl -n $demo logs $pod"

settled() { healthy || quarantined "$address" >/dev/null; }

# fenced: super_read_only is ON, so no account can write.
fenced() { [ "$(kube exec "$pod" -- mysql -NBe 'SELECT @@super_read_only' 2>/dev/null)" = 1 ]; }

sql() { kube exec "$pod" -- mysql -NBe "$1" 2>/dev/null; }
received() { sql 'SELECT RECEIVED_TRANSACTION_SET FROM performance_schema.replication_connection_status'; }

# applied GTIDS: the server has applied GTIDS, or does so within two seconds.
applied() { [ "$(sql "SELECT WAIT_FOR_EXECUTED_GTID_SET('$1', 2)")" = 0 ]; }
backlog_progress() { sql "SELECT CONCAT('still to apply: ', GTID_SUBTRACT('$backlog', @@gtid_executed))"; }
caught_up() {
  [ "$(sql 'SELECT WAIT_FOR_EXECUTED_GTID_SET(RECEIVED_TRANSACTION_SET, 2)
    FROM performance_schema.replication_connection_status')" = 0 ]
}

case $signal in
  KILL) say "- waiting for the container of $pod to start again ..." ;;
  STOP)
    say "- SIGCONT to $pod, which is still configured as the primary ..."
    signal CONT "$pod"
    ;;
esac
await "$pod to return" "$hint" settled
await "$pod to be fenced" "$hint" fenced
if why="$(quarantined "$address")"; then
  say "  $pod is fenced and $why"
  "$here/rebuild.sh" "$pod"
  became="fenced and quarantined, then rebuilt"
else
  became="fenced and made a replica"
fi
await "$pod to become a replica" "$hint" healthy
# A cloned server starts with a backlog, which would delay the next failover.
backlog="$(received)"
wait_until "$pod to apply its backlog" backlog_progress applied "$backlog" || die "for details, run: $hint"
await "$pod to catch up" "$hint" caught_up
say "  $pod is a replica of $(pod_of "$(shop | jq -r .status.primary)")"
jq --arg became "$became" '.became = $became' "$results/$signal.json" >"$results/$signal.new"
mv "$results/$signal.new" "$results/$signal.json"
