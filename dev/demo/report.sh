#!/bin/bash
# Prints the writers' measurements, the timings from the MysqlFailovers, and commands to try next.
set -euo pipefail
# shellcheck source=dev/demo/lib.sh
. "$(dirname "$0")/lib.sh"

files=("$results"/{KILL,STOP,SWITCH}.json)

# rows: one line for each change of the primary, values separated by tabs.
rows() {
  printf 'WHAT HAPPENED\tWRITE GAP\tFIRST SIGN\tFENCED\tCHOSEN\tWRITABLE\tROUTED\tROWS CONFIRMED\tROWS LOST\n'
  jq -r '[.what, (.gap_ms | round), 0, (.timings | .fenced, .chosen, .writable, .routed),
    .acknowledged, .lost] | map(. // "-") | @tsv' "${files[@]}"
}

# ends: what became of the old primaries.
ends() { jq -r '"\(.pod): replaced by \(.new), then \(.became)"' "${files[@]}"; }

cat <<'TEXT'

All times are in ms. The writers measure the write gap, from the last write that the old primary confirmed to the
first that the new one confirmed. The phases come from the MysqlFailover and count from the first sign of the failure.

TEXT
rows | column -t -s $'\t'
cat <<TEXT

Every confirmed row was checked on the new primary. The old primaries:

$(ends)

The cluster is ready for another failover:

$(kube get mysqlclusters)

The demo is still running. Try these commands:
  dev/kubectl -n $demo get mysqlclusters,mysqlfailovers,mysqlswitchovers
  dev/kubectl -n $demo describe mysqlcluster $cluster              conditions and events
  dev/kubectl -n $demo get mysqlfailover $(jq -r .record "${files[1]}") -o yaml       evidence, candidates, steps, timings
  dev/kubectl -n $demo get endpointslices                     where the Service points
  dev/kubectl -n $demo logs deployment/$release --prefix --all-pods    the operator's logs
  make demo                                                  runs the demo again
  make demo-down                                             removes the demo
TEXT
