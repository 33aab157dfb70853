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

gate=(build sources oldest offline servers e2e smoke)
all=("${gate[@]}" instances nodes standby matrix newest packages release static install upgrade upgrade_instances)
# The benchmarks run only when they are named.
known=("${all[@]}" benchmark benchmark_backups benchmark_import benchmark_nodes benchmark_standby)

case "$*" in
  '') stages=("${gate[@]}") ;;
  --all) stages=("${all[@]}") ;;
  *) stages=("$@") ;;
esac
for stage in "${stages[@]}"; do
  [[ " ${known[*]} " == *" $stage "* ]] || die "unknown stage $stage; expected --all, or names from: ${known[*]}"
done
[ "$(id -u)" = 0 ] || die "the servers and network namespaces of the tests need root; make test-fast does not"
command -v micromamba >/dev/null || die "the tests need micromamba for MySQL and Kubernetes: https://mamba.readthedocs.io"

# Property tests draw the same cases in every run. make test-fast draws new ones.
export PROPTEST_RNG_SEED=1

BATON_TEST_RUN="$(mktemp -d)"
export BATON_TEST_RUN
results=() failed=0
declare -A background=()

# shellcheck disable=SC2317  # called by the trap
clean_up() {
  local pid
  for pid in "${background[@]}"; do kill -- "-$pid" || true; done
  wait
  rm -r "$BATON_TEST_RUN"
}
trap clean_up EXIT

# record STAGE STATUS SECONDS [REMARK]
record() {
  local result=passed
  [ "$2" = 0 ] || result=FAILED failed=1
  results+=("$(printf '%-17s %-6s %5d s%s' "$1" "$result" "$3" "${4:+, $4}")")
}

run_stage() {
  local start=$SECONDS status
  say "== $1"
  # Not in a condition, where bash would ignore errors inside the stage.
  set +e
  (set -e; "stage_$1")
  status=$?
  set -e
  record "$1" "$status" $((SECONDS - start))
}

start_in_background() {
  say "== $1 starts in the background; its output follows later"
  setsid dev/test/background.sh "$1" "$BATON_TEST_RUN/$1.seconds" >"$BATON_TEST_RUN/$1.log" 2>&1 &
  background[$1]=$!
}

# finish_background STAGE...: waits for those of the stages that run in the background, and prints their output.
finish_background() {
  local stage status
  for stage in "$@"; do
    [ -n "${background[$stage]:-}" ] || continue
    say "== $stage"
    tail --lines=+1 --follow --pid="${background[$stage]}" "$BATON_TEST_RUN/$stage.log" >&2
    status=0
    wait "${background[$stage]}" || status=$?
    unset "background[$stage]"
    record "$stage" "$status" "$(cat "$BATON_TEST_RUN/$stage.seconds")" "in the background"
  done
}

for stage in "${stages[@]}"; do
  # The stage sources only computes, and oldest mostly waits.
  if [ "${stages[0]}" = build ] && [[ $stage == sources || $stage == oldest ]]; then
    start_in_background "$stage"
    continue
  fi
  # The stages after the gate need Cargo, which the linters keep locked.
  [[ " ${gate[*]} " == *" $stage "* ]] || finish_background oldest sources
  # The control plane of oldest has a high priority, and would stall the first tests on real servers.
  [ "$stage" != servers ] || finish_background oldest
  run_stage "$stage"
  [ "$stage $failed" != 'build 1' ] || break
done
finish_background oldest sources

say "== summary"
[ "$failed" = 0 ] || grep --no-messages --after-context=1 'panicked at' "$BATON_TEST_RUN/tests.log" | cut -c -500 | tail -n 30 >&2 || true
printf '%s\n' "${results[@]}" >&2
for stage in "${all[@]}"; do
  [[ " ${results[*]} " == *" $stage "* ]] || say "$(printf '%-17s skipped' "$stage")"
done
say "$(printf '%-24s %5d s' total "$SECONDS")"
exit "$failed"
