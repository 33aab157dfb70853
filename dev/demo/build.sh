#!/bin/bash
# Builds the operator and the demo's clients into FOLDER, except those that BATON_BINARY and BATON_WRITERS_BINARY provide.
#
# The build uses the profile `dev`, so that it is quick and `make test` can reuse its dependencies. It leaves out the feature
# `testing`, which would put failpoints into the operator.
#
# usage: dev/demo/build.sh FOLDER
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=dev/lib.sh
. dev/lib.sh

programs=()
[ -n "${BATON_BINARY:-}" ] || programs+=(baton)
[ -n "${BATON_WRITERS_BINARY:-}" ] || programs+=(baton-writers)
[ "${#programs[@]}" -gt 0 ] || exit 0

# These settings affect only Baton's own crates, which the tests compile again with other features anyway.
quick=(--config profile.dev.debug=false --config profile.dev.incremental=false)
step "compiling Baton (about 7 min on 2 cores the first time)" "$BATON_RUN/demo/build.log" \
  cargo build --locked --package baton --package baton-testing "${quick[@]}" "${programs[@]/#/--bin=}"
# The next build of the tests replaces the programs in the target folder.
for program in "${programs[@]}"; do install -D "${CARGO_TARGET_DIR:-target}/debug/$program" "$1/$program"; done
