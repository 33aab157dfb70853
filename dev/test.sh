#!/usr/bin/env bash
# All tests, on a machine that has nothing but Debian, Rust, Go and npm: what tells of a mistake soonest
# comes first, what the tests need is made where it is missing, and the tests on a whole node come last.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=dev/lib.sh
. dev/lib.sh
[ "$(id -u)" = 0 ] || die "servers and network namespaces need root"

say "== sources"
dev/lint.sh

say "== what the tests need"
dev/tools.sh
for series in 5.6 9.7 mariadb10.11; do dev/mysql/fetch.sh "$series" >/dev/null; done
dev/s3/build.sh >/dev/null
dev/browser/fetch.sh >/dev/null
for program in knotd named haproxy haproxy-3 mysqlrouter; do dev/debian/fetch.sh "$program" >/dev/null; done
if command -v micromamba >/dev/null; then
  for series in 5.7 8.0 8.4; do dev/mysql/fetch.sh "$series" >/dev/null; done
  for program in consul argocd redis-server flux cosign crane; do dev/conda/fetch.sh "$program" >/dev/null; done
else
  say "there is no micromamba: what needs MySQL 5.7 to 8.4, Kubernetes 1.30, Consul, Argo CD, Flux or cosign is not run"
fi
dev/kubernetes/build.sh localkube helm coredns runc containerd >/dev/null
dev/manifests.sh --check
dev/gitops.sh
dev/packages.sh
cargo test --features testing --tests --no-run
! command -v micromamba >/dev/null || dev/release-check.sh
! command -v micromamba >/dev/null || dev/oldest-kubernetes.sh

say "== tests, on real servers and a real API server"
(
  # Beside a demo that runs, and never instead of it.
  export BATON_INSTANCE=test
  # Tests that draw cases draw the same ones; `make test-fast` draws others each time.
  export PROPTEST_RNG_SEED=1
  trap 'dev/kubernetes/down.sh || say "the local Kubernetes was not removed"' EXIT
  dev/kubernetes/up.sh --control-plane
  dev/kubernetes/enter.sh dev/lifecycle.sh
  dev/kubernetes/enter.sh dev/flux.sh
  dev/kubernetes/enter.sh cargo test --features testing --tests -- --test-threads 2
)

say "== tests, on a whole node"
dev/test-node.sh
