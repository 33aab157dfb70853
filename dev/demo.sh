#!/bin/bash
# Runs Baton on a real Kubernetes with real MySQL servers: `make demo`. Kills the primary, freezes the next one, switches
# over from the third, prints what the clients saw, and leaves everything running. A second run reuses what exists.
#
# usage: [CONTEXT=NAME IMAGES=REGISTRY/PATH] dev/demo.sh       see dev/README.md, "Cluster selection"
#   BATON_BINARY, BATON_WRITERS_BINARY   use these programs instead of building them
set -euo pipefail
# shellcheck source=dev/lib.sh
. "$(dirname "$0")/lib.sh"

dev="$BATON_ROOT/dev"
run() { "$dev/kubernetes/run.sh" "$dev/demo/$1.sh" "${@:2}"; }

start=$(now_ms)
"$dev/demo/prepare.sh"
run install
run servers
run cluster
run writers
run strike KILL
run return KILL
run strike STOP
run return STOP
run switch
run report
say "- demo done in $(seconds_since "$start") s"
