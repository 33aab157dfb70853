#!/bin/bash
# Switches each safety rule off in turn, runs seeds of the simulation until one breaks an invariant, and
# writes docs/safety-rules.md; before that, some of them in worlds that are searched completely (crates/baton-core/tests/model).
# Some are tried on a real server, which is fetched where it is missing. Fails when nothing notices. BATON_RULE=NAME tries that
# rule alone, without those worlds, and writes nothing.
set -euo pipefail
cd "$(dirname "$0")/.."
export BATON_BLESS=1
[ -n "${BATON_RULE:-}" ] || cargo test --release --features mutations -p baton-core --test model mutations -- --nocapture
exec cargo test --release --features mutations --test mutations -- --nocapture
