#!/bin/bash
# Runs the static checks and prints one line for each. A failed check does not stop the others. Logs are in .run/lint/.
#
# usage: dev/lint.sh                   the checks of `make test`
#        dev/lint.sh --all             also go-vet and clippy-sqlx, for `make test-all`
#        dev/lint.sh --scripts         the checks that do not read Rust code
#        dev/lint.sh NAME...           only these checks
#        dev/lint.sh --fail-fast ...   stops at the first failed check
#        dev/lint.sh --fetch           installs the tools and checks nothing
#
# Without --all, the Go files are not type-checked: gofmt and revive read only the project's own files. go-vet compiles
# hundreds of dependencies, which takes too long for the gate.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=dev/lib.sh
. dev/lib.sh

script_checks=(python workflows manifests go deny javascript alerts shellcheck)
default_checks=(fmt "${script_checks[@]}" clippy clippy-demo doc)
all_checks=("${default_checks[@]}" go-vet clippy-sqlx)
sqlx=tests/drivers/sqlx/Cargo.toml

# run_check NAME
run_check() {
  case $1 in
    fmt) cargo fmt --all --check && cargo fmt --manifest-path "$sqlx" --check ;;
    shellcheck) dev/shellcheck.sh ;;
    go) dev/lint/go.sh ;;
    go-vet) dev/lint/go-vet.sh ;;
    javascript) dev/lint/javascript.sh ;;
    python) dev/lint/python.sh ;;
    workflows) dev/lint/workflows.sh ;;
    clippy) cargo clippy --workspace --all-targets --all-features -- -D warnings ;;
    # The features of the demo. The benchmark makes Cargo reuse the dependencies of the check above.
    clippy-demo) cargo clippy --workspace --bins --bench input -- -D warnings ;;
    clippy-sqlx) cargo clippy --locked --manifest-path "$sqlx" --target-dir target/sqlx -- -D warnings ;;
    doc) dev/doc.sh ;;
    deny) dev/deny.sh ;;
    alerts) dev/alerts.sh ;;
    manifests) dev/manifests.sh --check ;;
  esac
}

fetch_tools() {
  local tool
  dev/tools.sh
  for tool in actionlint cargo-deny javascript python revive; do dev/lint/fetch.sh "$tool"; done
  dev/debian/fetch.sh promtool
  dev/kubernetes/build.sh helm
}

fail_fast=false
[ "${1:-}" != --fail-fast ] || { fail_fast=true; shift; }
case "$*" in
  '') checks=("${default_checks[@]}") ;;
  --all) checks=("${all_checks[@]}") ;;
  --scripts) checks=("${script_checks[@]}") ;;
  --fetch)
    fetch_tools >/dev/null
    exit
    ;;
  *) checks=("$@") ;;
esac
for name in "${checks[@]}"; do
  [[ $name != *' '* && " ${all_checks[*]} " == *" $name "* ]] ||
    die "unknown check $name; expected --all, --scripts, --fetch, or names from: ${all_checks[*]}"
  if [ "$name" = fmt ] || [ "$name" = clippy ]; then
    cargo "$name" --version >/dev/null 2>&1 || die "cargo $name is missing; run: rustup component add clippy rustfmt"
  fi
done
[ "$*" = fmt ] || { command -v shellcheck && command -v jq; } >/dev/null || dev/tools.sh

mkdir -p "$BATON_RUN/lint"
failed=0
for name in "${checks[@]}"; do
  log="$BATON_RUN/lint/$name.log"
  start=$(now_ms)
  if run_check "$name" >"$log" 2>&1; then
    say "- $name: clean ($(seconds_since "$start") s)"
  else
    failed=1
    say "error: $name failed; the end of $log:"
    tail -n 40 "$log" | sed 's/^/    /' >&2
    [ "$fail_fast" = false ] || break
  fi
done
exit "$failed"
