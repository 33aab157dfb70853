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

start=$(now_ms)
"$BATON_ROOT/dev/demo/prepare.sh"
"$BATON_ROOT/dev/demo/steps.sh"
say "- demo done in $(seconds_since "$start") s"
