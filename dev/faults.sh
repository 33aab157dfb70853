#!/bin/bash
# Usage: dev/faults.sh [NAME,... [TEST]]
# Injects faults into real servers, operators and an API server, and prints the result of each scenario. All scenarios
# take hours, and the first build takes minutes. BATON_TIMES=20 runs each scenario 20 times and prints percentiles.
# BATON_SERIES=8.0 selects the MySQL series for scenarios that do not name one. BATON_BINARY names another operator.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=dev/lib.sh
. dev/lib.sh
[ "$(id -u)" = 0 ] || die "servers and network namespaces need root"

export BATON_FAULTS="${1:-}" BATON_INSTANCE="${BATON_INSTANCE:-faults}"
test=${2:-every_fault_is_survived}
dev/tools.sh
for series in 5.6 9.7 mariadb10.11 ${BATON_SERIES:-}; do dev/mysql/fetch.sh "$series" >/dev/null; done
dev/kubernetes/build.sh localkube >/dev/null
# Servers, writers and operators share the processor: nothing of ours may be slow.
cargo test --release --features testing --test faults --no-run
trap 'dev/kubernetes/down.sh' EXIT
dev/kubernetes/up.sh --control-plane
dev/kubernetes/enter.sh cargo test --release --features testing --test faults "$test" -- --ignored --exact --nocapture
