#!/bin/bash
# Builds the operator and the demo's clients in one release build, except those that BATON_BINARY and BATON_WRITERS_BINARY
# provide. The feature `writers` adds only the clients; `testing` would put failpoints into the operator.
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=dev/lib.sh
. dev/lib.sh

targets=()
[ -n "${BATON_BINARY:-}" ] || targets+=(--bin baton)
[ -n "${BATON_WRITERS_BINARY:-}" ] || targets+=(--bin baton-writers)
[ "${#targets[@]}" -gt 0 ] || exit 0
step "compiling Baton (the first build takes about 15 min on 2 cores)" "$BATON_RUN/demo/build.log" \
  cargo build --release --locked --features writers "${targets[@]}"
