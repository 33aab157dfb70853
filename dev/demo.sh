#!/bin/bash
# Runs `make demo`: creates a MySQL cluster from one short manifest, then kills, freezes, scales and updates it while
# clients write. Prints what the clients noticed, restores a dropped table, and leaves everything running. A second run
# reuses what exists.
#
# usage: [CONTEXT=NAME IMAGES=REGISTRY/PATH] dev/demo.sh       see dev/README.md, "Cluster selection"
#   BATON_BINARY, BATON_WRITERS_BINARY   use these programs instead of building them
#   BATON_DEMO_MYSQL                     8.0, 8.4 or 9.7; default: 8.4, or 9.7 without micromamba
set -euo pipefail
# shellcheck source=dev/lib.sh
. "$(dirname "$0")/lib.sh"

dev="$BATON_ROOT/dev"
run() { "$dev/kubernetes/run.sh" "$dev/demo/$1.sh" "${@:2}"; }

start=$(now_ms)
"$dev/demo/prepare.sh"
run install
run cluster
run writers
run fail-primary kill
run fail-primary freeze
run scale 4
run scale 3
run update
# The repository is a volume that the pods of only one node can share.
nodes="$("$dev/kubectl" get nodes --output name | wc -l)"
[ "$nodes" != 1 ] || run backup
run report
if [ "$nodes" = 1 ]; then run restore; else say "- skipping the backup and the restore, which need a cluster with one node"; fi
run hints
say "- demo done in $(seconds_since "$start") s"
