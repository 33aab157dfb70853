#!/bin/bash
# Runs a switchover, as before maintenance, and waits until the old primary is a replica.
set -euo pipefail
# shellcheck source=dev/demo/lib.sh
. "$(dirname "$0")/lib.sh"

hint="dev/kubectl -n $demo describe mysqlswitchovers; dev/kubectl -n $demo get mysqlfailovers -o yaml"
status() { kube get "$1" --output json | jq -r ".status.$2 // empty"; }
over() { [[ "$(status "$1" phase)" =~ Succeeded|Refused|RolledBack|Failed ]]; }

pod="$(pod_of "$(shop | jq -r .status.primary)")"
say "- switching over from $pod ..."
post mark "switchover from $pod" >/dev/null
asked="$(kube create --output name --filename - <<YAML
apiVersion: mysql.baton.dev/v1alpha1
kind: MysqlSwitchover
metadata: { generateName: $cluster- }
spec: { clusterName: $cluster, reason: the demo }
YAML
)"
await "the switchover" "$hint" over "$asked"
[ "$(status "$asked" phase)" = Succeeded ] || die "$asked: $(status "$asked" message); for details, run: $hint"
await "the writers to reach the new primary" "dev/kubectl -n $demo get endpointslices" noticed "$pod"
keep SWITCH "switchover from $pod" "$pod" "$(status "$asked" record)" "$(status "$asked" to)"
await "$pod to become a replica" "$hint" healthy
jq '.became = "made a replica"' "$results/SWITCH.json" >"$results/SWITCH.new"
mv "$results/SWITCH.new" "$results/SWITCH.json"
