#!/bin/bash
# Runs one stage for dev/test.sh in its own session, and writes its duration to a file. The stage sources gets only the CPU
# time that other processes leave unused.
#
# usage: setsid dev/test/background.sh STAGE FILE
set -euo pipefail
# shellcheck source=dev/lib.sh
. dev/lib.sh
# shellcheck source=dev/test/stages.sh
. dev/test/stages.sh

if [ "$1" = sources ]; then
  # With automatic process groups, Linux divides the CPU between sessions first and applies priorities only inside each.
  [ ! -w /proc/self/autogroup ] || echo 19 >/proc/self/autogroup || true
  chrt --idle --pid 0 $$
fi
duration_file=$2
trap 'echo "$SECONDS" >"$duration_file"' EXIT
("stage_$1")
