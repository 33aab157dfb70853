#!/bin/bash
# Usage: dev/soak.sh HOURS     fractions such as 0.25 are allowed
# Injects faults that do not justify a failover. Fails on an unnecessary failover, a lost row, an API server write in a
# quiet interval, or memory growth. Each run prints its seed, and BATON_SEED repeats the faults of an earlier run.
# BATON_KEEP_LEADER=1 keeps one operator process leading for the whole run, so that a slow memory leak shows.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=dev/lib.sh
. dev/lib.sh

hours=${1:?usage: dev/soak.sh HOURS}
[[ $hours =~ ^[0-9]+(\.[0-9]+)?$ ]] || die "not a number of hours: $hours"
export BATON_SEED="${BATON_SEED:-$(date +%s)}"
[[ $BATON_SEED =~ ^[0-9]+$ ]] || die "not a number: BATON_SEED=$BATON_SEED"
echo "seed $BATON_SEED"
BATON_SOAK_HOURS="$hours" BATON_INSTANCE="${BATON_INSTANCE:-soak}" exec dev/faults.sh "" noise_causes_no_failover
