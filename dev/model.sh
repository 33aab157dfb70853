#!/bin/bash
# Runs an optimized, exhaustive search of the large models in crates/baton-core/tests/model, and prints their state counts.
# The small models are part of the tests. Needs several gigabytes of memory; the first build takes minutes.
set -euo pipefail
cd "$(dirname "$0")/.."
exec cargo test --release --features testing -p baton-core --test model -- --ignored --nocapture --test-threads 1
