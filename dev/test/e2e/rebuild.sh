#!/bin/bash
# Rebuilds a quarantined server of servers.yaml for tests/e2e: puts it under maintenance, clones the primary, and ends the
# maintenance. This discards its errant transactions, which were never confirmed to a client.
#
# usage: dev/test/e2e/rebuild.sh POD
set -euo pipefail
# shellcheck source=dev/demo/lib.sh
. "$(dirname "$0")/../../demo/lib.sh"

pod="${1:?usage: dev/test/e2e/rebuild.sh POD}"
primary="$(shop | jq -r .status.primary)"
hint="dev/kubectl -n $demo logs $pod"

address_of() { kube get pod "$1" --output json | jq -r '.status.podIP + ":3306"'; }
maintain() { kube patch mysqlcluster "$cluster" --type=merge --patch "$1" >/dev/null; }

# restarts: of the pod's container so far.
restarts() { kube get pod "$pod" --output json | jq '.status.containerStatuses[0].restartCount'; }
restarted() { [ "$(restarts)" -gt "$before" ] && kube exec "$pod" -- mysqladmin ping >/dev/null 2>&1; }

# clone: the server ends when it is done, and its container starts again with the copy.
clone() {
  kube exec --stdin "$pod" -- mysql --force <<SQL
SET GLOBAL clone_valid_donor_list = '$primary';
SET GLOBAL super_read_only = OFF;
CLONE INSTANCE FROM 'replication'@'${primary%:*}':${primary#*:} IDENTIFIED BY 'replication-password';
SQL
}

say "- rebuilding $pod from the primary ..."
mkdir -p "$results"
before="$(restarts)"
maintain "$(jq -n --arg address "$(address_of "$pod")" --arg until "$(date -u -d '+1 hour' +%Y-%m-%dT%H:%M:%SZ)" \
  '{spec: {maintenance: [{servers: [$address], until: $until, reason: "rebuild", owner: "demo"}]}}')"
clone >"$results/clone.log" 2>&1 || true # the connection ends with the server
await "$pod to restart with the cloned data" "$hint; cat $results/clone.log" restarted
maintain '{"spec": {"maintenance": null}}'
