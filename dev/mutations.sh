#!/bin/bash
# Disables each safety rule in turn and fails if no test detects that. Runs the model checker (crates/baton-core/tests/model)
# first, then the simulation and the dedicated tests, and writes docs/safety-rules.md. Some tests use a real server, which
# is fetched if it is missing. BATON_RULE=NAME tests only that rule, skips the model checker and writes nothing.
set -euo pipefail
cd "$(dirname "$0")/.."
export BATON_BLESS=1
[ -n "${BATON_RULE:-}" ] || cargo test --release --features mutations -p baton-core --test model mutations -- --nocapture
exec cargo test --release --features mutations --test mutations -- --nocapture
