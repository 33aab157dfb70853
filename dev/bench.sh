#!/usr/bin/env bash
# Usage: dev/bench.sh [--only NAME,...] [--runs N] [--faults N] [--servers N] [--switchovers N] [--baseline PROGRAM]
# Runs the benchmark of docs/performance.md. ORCHESTRATOR can name an orchestrator binary to compare with.
set -euo pipefail
cd "$(dirname "$0")/.."
dev/tools.sh
command -v sysbench >/dev/null || apt-get install --yes --no-install-recommends sysbench >&2
for series in 5.7 8.0 8.4 mariadb10.11; do dev/mysql/fetch.sh "$series" >/dev/null; done
for name in knotd haproxy-3 mysqlrouter; do dev/debian/fetch.sh "$name" >/dev/null; done
dev/images/mysql-rootfs.sh >/dev/null
# For the idle connections of the proxy.
ulimit -n "$(ulimit -Hn)"
cargo build --release --package baton --package baton-bench --features baton/testing,baton-bench/bench --bin baton --bin baton-bench
# The servers' data must be on a disk, which the usual temporary directory may not be.
export BATON_INSTANCE=bench BATON_KUBERNETES="${BATON_KUBERNETES:-1.34}" CLUSTER=local TMPDIR=/var/tmp
trap 'dev/kubernetes/down.sh' EXIT
run() {
  dev/kubernetes/enter.sh target/release/baton-bench run --kube-proxy "$(dev/kubernetes/build.sh kubernetes)/kube-proxy" "$@"
}
dev/kubernetes/up.sh --control-plane
run "$@"
dev/kubernetes/down.sh

export BATON_AUDIT_LOG="$PWD/target/bench/audit.log"
rm -f "$BATON_AUDIT_LOG"
dev/kubernetes/up.sh
dev/images/load.sh baton
dev/helm install baton charts/baton --namespace bench --create-namespace --wait --timeout 300s \
  --set 'image.tag=dev,fleets.enabled=true,jobs.enabled=true,jobs.waiting=2,jobs.namespaces={bench},allowedRoutes.bench={*}' >/dev/null
run --pods "$@"
