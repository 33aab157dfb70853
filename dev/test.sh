#!/usr/bin/env bash
# Runs the test stages and prints the time of each. Needs root, Debian 12, Rust, Go, Node.js, Python and micromamba, and installs
# the rest. A failed test does not stop the later stages.
#
# usage: dev/test.sh            the gate: make test
#        dev/test.sh --all      everything: make test-all
#        dev/test.sh STAGE...   only these stages; NEXTEST_FILTER='test(/name/)' narrows their tests
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=dev/lib.sh
. dev/lib.sh
# shellcheck source=dev/test/stages.sh
. dev/test/stages.sh

gate=(build sources oldest servers e2e)
all=("${gate[@]}" matrix newest packages release install upgrade)

case "$*" in
  '') stages=("${gate[@]}") ;;
  --all) stages=("${all[@]}") ;;
  *) stages=("$@") ;;
esac
for stage in "${stages[@]}"; do
  [[ " ${all[*]} " == *" $stage "* ]] || die "unknown stage $stage; expected --all, or names from: ${all[*]}"
done
[ "$(id -u)" = 0 ] || die "the servers and network namespaces of the tests need root; make test-fast does not"
command -v micromamba >/dev/null || die "the tests need micromamba for MySQL and Kubernetes: https://mamba.readthedocs.io"

# Property tests draw the same cases in every run. make test-fast draws new ones.
export PROPTEST_RNG_SEED=1

results=() failed=0
for stage in "${stages[@]}"; do
  say "== $stage"
  start=$SECONDS result=passed
  # Not in a condition, where bash would ignore errors inside the stage.
  set +e
  (set -e; "stage_$stage")
  status=$?
  set -e
  [ "$status" = 0 ] || { result=FAILED failed=1; }
  results+=("$(printf '%-9s %-6s %5d s' "$stage" "$result" $((SECONDS - start)))")
  [ "$stage $result" != 'build FAILED' ] || break
done

say "== summary"
printf '%s\n' "${results[@]}" >&2
for stage in "${all[@]}"; do
  [[ " ${results[*]} " == *" $stage "* ]] || say "$(printf '%-9s skipped' "$stage")"
done
say "$(printf '%-16s %5d s' total "$SECONDS")"
exit "$failed"
