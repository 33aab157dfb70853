#!/bin/bash
# Usage: dev/simulate.sh [SEEDS [FIRST_SEED]]
# Runs an optimized build of the simulation on all cores (or BATON_JOBS), and prints the rate, a summary and the failed
# seeds, with the whole log of the first failure. Without FIRST_SEED, it takes seeds from each range in
# crates/baton-engine/tests/simulation/scenario.rs. The build takes three minutes.
set -euo pipefail
cd "$(dirname "$0")/.."

seeds="${1:-1000}" first="${2:-}"
for number in "$seeds" "${first:-1}"; do
  case "$number" in
    '' | *[!0-9]*) printf 'error: not a number: %s\n' "$number" >&2; exit 2 ;;
  esac
done

# sweep SEEDS FIRST_SEED
sweep() {
  BATON_SEEDS="$1" BATON_FIRST_SEED="$2" \
    cargo test --profile simulation --package baton-engine --test simulation many -- --ignored --exact --nocapture
}

if [ -n "$first" ]; then
  sweep "$seeds" "$first"
  exit
fi
failed=0
# The first seed of each range, and its share in parts of 120. The ranges that fail most often come first.
for kind in 90000000:20 190000000:5 180000000:5 170000000:5 160000000:5 150000000:5 140000000:5 120000000:5 130000000:5 110000000:5 100000000:5 60000000:5 50000000:5 40000000:5 30000000:5 20000000:5 \
  70000000:8 80000000:2 10000000:5 140000:5 1:5; do
  share=$((seeds * ${kind#*:} / 120))
  [ "$share" = 0 ] || sweep "$share" "${kind%:*}" || failed=1
done
exit "$failed"
