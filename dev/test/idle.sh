#!/bin/bash
# Runs one stage of dev/test.sh on the CPU time that other processes leave unused, and writes its duration to a file.
#
# usage: setsid dev/test/idle.sh STAGE FILE
set -euo pipefail
# shellcheck source=dev/lib.sh
. dev/lib.sh
# shellcheck source=dev/test/stages.sh
. dev/test/stages.sh

# With automatic process groups, Linux divides the CPU between sessions first and applies priorities only inside each.
[ ! -w /proc/self/autogroup ] || echo 19 >/proc/self/autogroup || true
chrt --idle --pid 0 $$
duration_file=$2
trap 'echo "$SECONDS" >"$duration_file"' EXIT
"stage_$1"
