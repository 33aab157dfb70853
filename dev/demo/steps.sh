#!/bin/bash
# Runs the steps of the demo on a cluster that has its images.
set -euo pipefail
# shellcheck source=dev/lib.sh
. "$(dirname "$0")/../lib.sh"

dev="$BATON_ROOT/dev"
run() { "$dev/kubernetes/run.sh" "$dev/demo/$1.sh" "${@:2}"; }

run install
run cluster
run writers
run fail-primary kill
run hooks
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
