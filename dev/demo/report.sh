#!/bin/bash
# Prints what the writers noticed in each step, and commands to try next. Fails if the primary lacks a confirmed row.
set -euo pipefail
# shellcheck source=dev/demo/lib.sh
. "$(dirname "$0")/lib.sh"

rows() {
  printf 'STEP\tDURATION\tLONGEST PAUSE\tFAILED INSERTS\tROWS CONFIRMED\tROWS LOST\n'
  jq -r '.[] | [.name, "\(.seconds) s", "\(.pause_ms) ms", .failed, .confirmed, .lost] | @tsv' "$results/steps.json"
}

measure
primary="$(shop | query primary_pod)"
read -r confirmed lost < <(jq -r '"\(.acknowledged) \(.lost | length)"' "$results/check.json")
cat <<TEXT

$(rows | column -t -s $'\t')

A step lasts until the cluster is healthy again. A pause is the time between two confirmed writes. A failed insert was
rejected, lost its connection or took more than 5 s. The final primary, $primary, lacks $lost of $confirmed confirmed rows.

$(kube get mysqlclusters)
TEXT
[ "$lost" = 0 ] || die "$primary lacks $lost confirmed rows; they are listed in $results/check.json"
