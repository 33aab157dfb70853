#!/bin/bash
# Kills or freezes the primary, waits for the failover, and saves the writers' measurements and the failover's timings.
#
# usage: dev/demo/strike.sh KILL|STOP     KILL: the process is gone; STOP: it hangs
set -euo pipefail
# shellcheck source=dev/demo/lib.sh
. "$(dirname "$0")/lib.sh"

signal="${1:?usage: dev/demo/strike.sh KILL|STOP}"
hint="dev/kubectl -n $demo describe mysqlcluster $cluster; dev/kubectl -n $demo get mysqlfailovers -o yaml"

# finished EPOCH: the failover that starts this epoch has finished, successfully or not.
finished() {
  shop | jq -e --argjson epoch "$1" '.status.epoch >= $epoch and
    (.status.lastFailover.phase | IN("Succeeded", "Failed", "Refused"))' >/dev/null
}

state="$(shop)"
primary="$(jq -r .status.primary <<<"$state")"
epoch="$(jq -r '(.status.epoch // 0) + 1' <<<"$state")"
pod="$(pod_of "$primary")"
say "- SIG$signal to the primary, $pod ($primary) ..."
post mark "SIG$signal $pod" >/dev/null
signal "$signal" "$pod"
await "the failover" "$hint" finished "$epoch"
state="$(shop)"
record="$(jq -r .status.lastFailover.record <<<"$state")"
phase="$(jq -r .status.lastFailover.phase <<<"$state")"
[ "$phase" = Succeeded ] || die "the failover $record ended as $phase; for details, run: $hint"
await "the writers to reach the new primary" "dev/kubectl -n $demo get endpointslices" noticed "$pod"
kube annotate mysqlfailover "$record" --overwrite mysql.baton.dev/acknowledged-by=demo >/dev/null
keep "$signal" "SIG$signal to $pod" "$pod" "$record" "$(jq -r .status.primary <<<"$state")"
