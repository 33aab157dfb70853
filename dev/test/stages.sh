#!/bin/bash
# The commands of the stages, one function each. stages.toml has their levels, tests and inputs.
# shellcheck source=dev/test/lib.sh
. dev/test/lib.sh

# Chart values with which a debug build of the operator keeps up beside many servers on two cores.
busy_node='lease.tier=Relaxed,resources.requests.cpu=300m'

# Tests cannot download anything from inside a Kubernetes, so each stage fetches its programs first.
fetch_servers() {
  local name
  dev/tools.sh
  for name in 5.6 5.7 8.0 8.4 9.7 mariadb10.11; do dev/mysql/fetch.sh "$name"; done
} >/dev/null

fetch_for_gate() {
  fetch_servers
  dev/conda/fetch.sh cargo-nextest
  BATON_KUBERNETES=1.34 dev/kubernetes/build.sh kubernetes etcd coredns runc containerd
  dev/images/build.sh pause mysql-8.4
} >/dev/null

fetch_programs() {
  local name
  fetch_servers
  for name in knotd named haproxy haproxy-3 mysqlrouter; do dev/debian/fetch.sh "$name"; done
  dev/debian/fetch.sh promtool
  dev/conda/fetch.sh consul
  dev/browser/fetch.sh
  dev/drivers/fetch.sh
  dev/s3/build.sh
} >/dev/null

# This stage downloads and compiles nothing.
stage_format() {
  dev/lint.sh fmt
}

stage_scripts() {
  [ "$(id -u)" = 0 ] || die "the tools, servers and network namespaces of the tests need root; make test-fast does not"
  command -v micromamba >/dev/null || die "the tests need micromamba for MySQL and Kubernetes: https://mamba.readthedocs.io"
  local runner_tests status=0
  python3 -B -m unittest discover --quiet --failfast --start-directory dev/test &
  runner_tests=$!
  dev/lint.sh --fail-fast --scripts && dev/gitops.sh || status=$?
  wait "$runner_tests"
  return "$status"
}

stage_clippy() {
  dev/lint.sh --fail-fast clippy clippy-demo
}

# Downloads run while Rust compiles.
stage_build() {
  local fetching status=0
  fetch_for_gate &
  fetching=$!
  compile || status=$?
  wait "$fetching"
  [ "$status" = 0 ] || return "$status"
  python3 -B dev/test/levels.py "$(dev/conda/fetch.sh cargo-nextest)/cargo-nextest" "$BATON_TEST_RUN"/{binaries,cargo}.json
}

stage_pure() {
  nextest --test-threads $(($(nproc) + 1)) --status-level slow
}

stage_rustdoc() {
  dev/lint.sh doc
  # nextest does not run the examples in the documentation.
  cargo test --quiet --workspace --features testing --doc
}

# The only Kubernetes of the gate. It gets its node last, because the tests with processes take the part of the kubelet.
stage_integration() {
  local pods='binary(=instances)' with_processes with_pods
  fetch_for_gate
  with_processes="$(only="not $pods" call_nextest list)"
  with_pods="$(only="$pods" call_nextest list)"
  [ -n "$with_processes$with_pods" ] || die "NEXTEST_FILTER matches no test of dev/test/gate.txt"
  kubernetes integration 1.34 --control-plane
  [ -z "$with_processes" ] || (use_memory; only="not $pods" nextest)
  [ -n "$with_pods" ] || return 0
  remove_test_objects >/dev/null
  dev/kubernetes/up.sh
  BATON_BINARY="$PWD/target/debug/baton" dev/images/load.sh baton
  dev/kubectl create namespace essentials >/dev/null
  operator_for_instances 'jobs.enabled=true,jobs.namespaces={essentials}' mysql-8.4
  only="$pods" nextest --no-capture
}

stage_examples() {
  control_plane examples
  dev/kubernetes/enter.sh dev/lifecycle.sh
  nextest
}

stage_browser() {
  dev/browser/fetch.sh >/dev/null
  nextest
}

stage_oldest() {
  fetch_servers
  kubernetes oldest 1.30 --control-plane
  dev/kubernetes/enter.sh dev/kubernetes/check-manifests.sh
  use_memory
  nextest
}

stage_faults() {
  fetch_servers
  control_plane faults
  nextest
}

stage_servers() {
  fetch_programs
  kubernetes servers 1.34 --control-plane
  use_memory
  nextest
}

stage_operator() {
  fetch_programs
  control_plane operator
  nextest
}

stage_e2e() {
  node_with e2e 1.34
  nextest
}

stage_smoke() {
  workers_with smoke "$busy_node,replicaCount=2"
  nextest
}

stage_nodes() {
  dev/s3/build.sh >/dev/null
  workers_with nodes "$busy_node,replicaCount=2,proxy.enabled=true"
  nextest --no-capture
}

stage_standby() {
  fetch_servers
  two_sites "$busy_node,replicaCount=1,proxy.enabled=true"
  nextest --no-capture
}

stage_benchmark_standby() {
  [ -n "${BATON_BINARY:-}" ] || cargo build --release --bin baton
  two_sites replicaCount=1 "${BATON_BINARY:-$PWD/target/release/baton}"
  nextest --run-ignored all --no-capture
}

stage_benchmark_nodes() {
  [ -n "${BATON_BINARY:-}" ] || cargo build --release --bin baton
  workers_with benchmark replicaCount=2 "${BATON_BINARY:-$PWD/target/release/baton}"
  nextest --run-ignored all --no-capture
}

stage_instances() {
  dev/applications/fetch.sh >/dev/null
  fetch_programs
  node_with instances 1.34
  operator_for_instances "$busy_node,replicaCount=2,proxy.enabled=true" mysql-8.0 mysql-8.4
  nextest --success-output final
}

stage_benchmark() {
  [ -n "${BATON_BINARY:-}" ] || cargo build --release --bin baton
  dev/applications/fetch.sh >/dev/null
  dev/mysql/fetch.sh 8.4 >/dev/null
  node_with benchmark 1.34 "${BATON_BINARY:-$PWD/target/release/baton}"
  operator_for_instances replicaCount=2,proxy.enabled=true mysql-8.4
  nextest --run-ignored all --no-capture
}

stage_benchmark_backups() {
  [ -n "${BATON_BINARY:-}" ] || cargo build --release --bin baton
  dev/s3/build.sh >/dev/null
  dev/applications/fetch.sh >/dev/null
  BATON_BINARY="${BATON_BINARY:-$PWD/target/release/baton}" nextest --run-ignored all --no-capture
}

# The copy runs inside the test, so the test itself must be optimized.
stage_benchmark_import() {
  cargo test --release --features testing --test mysql import:: -- --ignored --nocapture --test-threads 1
}

stage_matrix() {
  fetch_programs
  dev/packages/build.sh >/dev/null
  for name in age argocd redis-server flux weed; do dev/conda/fetch.sh "$name" >/dev/null; done
  dev/azurite/fetch.sh >/dev/null
  dev/gcs/build.sh >/dev/null
  kubernetes matrix 1.34 --control-plane
  dev/kubernetes/enter.sh dev/flux.sh
  use_memory
  nextest
}

# The newest supported Kubernetes is not prebuilt.
stage_newest() {
  node_with newest source
  nextest
}

stage_platforms() {
  dev/platforms.sh
}

stage_mutations() {
  dev/mutations.sh
}

stage_packages() {
  dev/packages.sh
  dev/lint.sh go-vet clippy-sqlx
}

stage_release() {
  compile
  dev/release-check.sh
}

# The statically linked release build, which the Dockerfile packages, must create, back up and restore a cluster.
stage_static() {
  local programs
  programs="$(dev/build-static.sh --bin baton)"
  dev/s3/build.sh >/dev/null
  node_with static 1.34 "$programs/baton"
  operator_for_instances "$busy_node" mysql-8.4
  nextest
}

# Each way to install must fail over a real cluster.
stage_install() {
  local folder way
  folder="$(dev/test/install.sh)"
  node_with install 1.34
  for way in git package; do
    BATON_BINARY="$folder/$way/bin/baton" dev/images/load.sh baton
    dev/helm uninstall baton --namespace baton-demo --ignore-not-found --wait
    BATON_CHART="$folder/baton.tgz" nextest
  done
  rm -r "$folder"
}

# A Helm upgrade from the first release, which had only existing servers.
stage_upgrade() {
  local released
  released="$(dev/released/build.sh 6b150e1)"
  node_with upgrade 1.34
  BATON_BINARY="$released/baton" BATON_IMAGE_TAG=released dev/images/load.sh baton
  BATON_RELEASED_CHART="$released/chart" nextest --run-ignored all
}

# An upgrade from the last release, whose default was asynchronous replication, while clients write.
stage_upgrade_servers() {
  local released
  released="$(dev/released/build.sh dc66a1c)"
  control_plane faults
  BATON_RELEASED_BINARY="$released/baton" nextest --run-ignored all --no-capture
}

# A Helm upgrade from the first release with instances and backups, and from the last one.
stage_upgrade_instances() {
  upgrade_instances_from 0b8b100
  upgrade_instances_from dc66a1c
}

# upgrade_instances_from COMMIT: runs in a subshell, whose end removes the node.
upgrade_instances_from() (
  local released
  released="$(dev/released/build.sh "$1")"
  node_with upgrade 1.34
  BATON_BINARY="$released/baton" BATON_IMAGE_TAG=released dev/images/load.sh baton
  operator_chart="$released/chart" operator_for_instances "$busy_node,image.tag=released" mysql-8.4
  BATON_RELEASE=$1 nextest --run-ignored all --no-capture
)
