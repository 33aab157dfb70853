#!/bin/bash
# The stages of dev/test.sh, one function each. Each runs in its own subshell.

# The tests of the root package that need servers, apart from the whole node.
servers='package(=baton) & (binary(=mysql) | binary(=proxy) | binary(=operator) | binary(=ui) | binary(=faults))'
# The tests of the pure crates use virtual time, so a busy machine cannot affect them.
pure='package(=baton-core) | package(=baton-engine)'
# This test freezes its API server for more than a minute, so it uses that of the stage oldest.
frozen='binary(=operator) & test(without_the_api_server)'
# The only test of servers that Baton runs that is part of the gate.
smoke='binary(=instances) & test(/^smoke::/)'
# The tests that need worker nodes, and must run alone.
nodes='binary(=instances) & test(/^nodes::/)'
# The tests that need two Kubernetes clusters.
standby='binary(=instances) & test(/^standby::/)'
# Chart values with which a debug build of the operator keeps up beside many servers on two cores.
busy_node='lease.tier=Relaxed,resources.requests.cpu=300m'
# Tests that only make test-all runs: the same test on further MySQL series, the tests of the fixtures and of the simulation's
# fidelity, the faults of backups and imports, Argo CD and krew.
matrix='binary(=mysql) & test(/::Mysql(56|57|80)$|^(contract::scripts|fixtures|backup::(faults|format|long_history|proof|random|recovery|stores|times|truth)|import::(comparison|faults|obstacles|series))::/) | binary(=operator) & test(/^krew::|argo_cd/)'

# nextest FILTER [ARGUMENT...]: runs the matching tests, inside the stage's Kubernetes if it has one.
nextest() {
  local filter=$1 program
  shift
  program="$(dev/conda/fetch.sh cargo-nextest)/cargo-nextest"
  compile
  ${BATON_INSTANCE:+dev/kubernetes/enter.sh} "$program" nextest run \
    --binaries-metadata "$BATON_TEST_RUN/binaries.json" --cargo-metadata "$BATON_TEST_RUN/cargo.json" \
    --filterset "($filter) & (${NEXTEST_FILTER:-all()})" "$@" 2> >(tee --append "$BATON_TEST_RUN/tests.log" >&2)
}

# kubernetes INSTANCE VERSION [--control-plane]: starts a Kubernetes that is removed when the stage ends.
kubernetes() {
  export BATON_INSTANCE=test-$1 BATON_KUBERNETES=$2 CLUSTER=local
  trap 'dev/kubernetes/down.sh || say "the local Kubernetes was not removed"' EXIT
  dev/kubernetes/up.sh "${@:3}"
}

# node_with INSTANCE VERSION [PROGRAM]: starts a whole node with the images of MySQL and of the operator.
node_with() {
  compile
  kubernetes "$1" "$2"
  BATON_BINARY="${3:-$PWD/target/debug/baton}" dev/images/load.sh mysql baton
}

# workers_with INSTANCE VALUES [PROGRAM]: starts three worker nodes with the operator.
workers_with() {
  compile
  kubernetes "$1" 1.34 --workers
  BATON_BINARY="${3:-$PWD/target/debug/baton}" dev/images/load.sh baton
  operator_for_instances "$2" mysql-8.4
}

# operator_for_instances VALUES IMAGE...: loads the MySQL images, and installs the operator that all tests of tests/instances share.
# The variable operator_chart can name another chart.
operator_for_instances() {
  dev/images/load.sh "${@:2}"
  dev/helm upgrade --install baton "${operator_chart:-charts/baton}" --namespace baton-system --create-namespace \
    --set image.tag=dev,instances.enabled=true,backups.enabled=true,users.enabled=true --set "$1" --wait --timeout 300s >/dev/null
}

# Builds the tests once per run and lists them. With that list nextest does not call Cargo, which the linters keep locked.
compile() {
  [ ! -s "$BATON_TEST_RUN/binaries.json" ] || return 0
  cargo test --quiet --workspace --features testing --tests --no-run || return
  cargo metadata --quiet --format-version 1 --features testing >"$BATON_TEST_RUN/cargo.json" || return
  "$(dev/conda/fetch.sh cargo-nextest)/cargo-nextest" nextest list --workspace --features testing --cargo-quiet \
    --list-type binaries-only --message-format json >"$BATON_TEST_RUN/binaries.json"
}

# Keeps the data of the test servers in memory, where there is room: their writes would stall every process that uses the disk.
use_memory() {
  local free_gib
  free_gib="$(df --output=avail --block-size=1G /dev/shm 2>/dev/null | tail -n 1)" || return 0
  [ "$free_gib" -lt 4 ] || [[ $(findmnt --output OPTIONS /dev/shm) == *noexec* ]] || export TMPDIR=/dev/shm
}

fetch_programs() {
  local name
  dev/lint.sh --fetch
  dev/conda/fetch.sh cargo-nextest
  for name in 5.6 5.7 8.0 8.4 9.7 mariadb10.11; do dev/mysql/fetch.sh "$name"; done
  for name in knotd named haproxy haproxy-3 mysqlrouter; do dev/debian/fetch.sh "$name"; done
  dev/conda/fetch.sh consul
  dev/browser/fetch.sh
  dev/drivers/fetch.sh
  dev/s3/build.sh
  BATON_KUBERNETES=1.30 dev/kubernetes/build.sh kubernetes
  BATON_KUBERNETES=1.34 dev/kubernetes/build.sh kubernetes etcd coredns runc containerd
  dev/images/build.sh pause mysql mysql-8.4
}

# Downloads run while Rust compiles.
stage_build() {
  local fetching status=0
  fetch_programs >/dev/null &
  fetching=$!
  compile || status=$?
  wait "$fetching"
  return "$status"
}

stage_sources() {
  local status=0 tests
  compile
  dev/lint.sh clippy || status=1
  # The remaining checks use one core at a time, so the tests run beside them.
  nextest "$pure" --test-threads "$(nproc)" --status-level fail &
  tests=$!
  dev/lint.sh || status=1
  dev/gitops.sh || status=1
  # nextest does not run the examples in the documentation.
  cargo test --quiet --workspace --features testing --doc || status=1
  wait "$tests" || status=1
  return "$status"
}

stage_offline() {
  nextest "not ($pure | $servers | binary(=e2e) | binary(=instances))" --test-threads 4 --status-level slow
}

stage_oldest() {
  kubernetes oldest 1.30 --control-plane
  dev/kubernetes/enter.sh dev/kubernetes/check-manifests.sh
  use_memory
  nextest "binary(=operator) & test(/^api::cel::/) | $frozen"
}

stage_servers() {
  # Writing back the build and the downloads can block reads of programs for seconds.
  sync
  kubernetes servers 1.34 --control-plane
  dev/kubernetes/enter.sh dev/lifecycle.sh
  use_memory
  nextest "$servers & not ($matrix | $frozen)"
}

stage_e2e() {
  node_with e2e 1.34
  nextest 'binary(=e2e)'
}

stage_smoke() {
  workers_with smoke "$busy_node,replicaCount=2"
  nextest "$smoke"
}

stage_nodes() {
  workers_with nodes "$busy_node,replicaCount=2"
  nextest "$nodes" --no-capture
}

# two_sites VALUES [PROGRAM]: starts two nodes that cannot reach each other, each with its own API server and operator.
two_sites() {
  # The writers tell the servers apart by their addresses.
  local site number=1
  dev/s3/build.sh >/dev/null
  dev/mysql/fetch.sh 8.0 >/dev/null
  for site in west east; do
    BATON_POD_RANGE=198.18.$((number++)).0/24 node_with "$site" 1.34 "${@:2}"
    trap 'for site in west east; do BATON_INSTANCE=test-$site dev/kubernetes/down.sh; done' EXIT
    operator_for_instances "$1" mysql-8.0 mysql-8.4
  done
  export BATON_OTHER_INSTANCE=test-west
}

stage_standby() {
  two_sites "$busy_node,replicaCount=1,proxy.enabled=true"
  nextest "$standby" --no-capture
}

stage_benchmark_standby() {
  [ -n "${BATON_BINARY:-}" ] || cargo build --release --bin baton
  two_sites replicaCount=1 "${BATON_BINARY:-$PWD/target/release/baton}"
  nextest "$standby & test(/::benchmark::/)" --run-ignored all --no-capture
}

stage_benchmark_nodes() {
  [ -n "${BATON_BINARY:-}" ] || cargo build --release --bin baton
  workers_with benchmark replicaCount=2 "${BATON_BINARY:-$PWD/target/release/baton}"
  nextest "$nodes & test(/::benchmark::/)" --run-ignored all --no-capture
}

stage_instances() {
  dev/applications/fetch.sh >/dev/null
  dev/drivers/fetch.sh >/dev/null
  for name in 5.7 8.4; do dev/mysql/fetch.sh "$name" >/dev/null; done
  node_with instances 1.34
  operator_for_instances "$busy_node,replicaCount=2,proxy.enabled=true" mysql-8.0 mysql-8.4
  nextest "binary(=instances) & not ($smoke | $nodes | $standby)" --success-output final
}

stage_benchmark() {
  [ -n "${BATON_BINARY:-}" ] || cargo build --release --bin baton
  dev/applications/fetch.sh >/dev/null
  dev/mysql/fetch.sh 8.4 >/dev/null
  node_with benchmark 1.34 "${BATON_BINARY:-$PWD/target/release/baton}"
  operator_for_instances replicaCount=2,proxy.enabled=true mysql-8.4
  nextest 'binary(=instances) & test(/^(benchmark|throughput)::/)' --run-ignored all --no-capture
}

stage_benchmark_backups() {
  [ -n "${BATON_BINARY:-}" ] || cargo build --release --bin baton
  dev/s3/build.sh >/dev/null
  dev/applications/fetch.sh >/dev/null
  BATON_BINARY="${BATON_BINARY:-$PWD/target/release/baton}" nextest 'binary(=mysql) & test(/^backup::benchmark::/)' --run-ignored all --no-capture
}

# The copy runs inside the test, so the test itself must be optimized.
stage_benchmark_import() {
  cargo test --release --features testing --test mysql import::benchmark:: -- --ignored --nocapture
}

stage_matrix() {
  dev/packages/build.sh >/dev/null
  for name in age argocd redis-server flux weed; do dev/conda/fetch.sh "$name" >/dev/null; done
  dev/azurite/fetch.sh >/dev/null
  dev/gcs/build.sh >/dev/null
  kubernetes matrix 1.34 --control-plane
  dev/kubernetes/enter.sh dev/flux.sh
  use_memory
  nextest "$matrix"
}

# The newest supported Kubernetes is not prebuilt.
stage_newest() {
  node_with newest source
  nextest 'binary(=e2e)'
}

stage_packages() {
  dev/packages.sh
  dev/lint.sh go-vet
}

stage_release() {
  compile
  dev/release-check.sh
}

# The statically linked release build, which the Dockerfile packages, must create, back up and restore a cluster.
stage_static() {
  local programs
  programs="$(dev/build-static.sh --bin baton)"
  node_with static 1.34 "$programs/baton"
  operator_for_instances "$busy_node" mysql-8.4
  nextest 'binary(=instances) & test(/^backups::bucket_alone_restores/)'
}

# Each way to install must fail over a real cluster.
stage_install() {
  local folder way
  folder="$(dev/test/install.sh)"
  node_with install 1.34
  for way in git package; do
    BATON_BINARY="$folder/$way/bin/baton" dev/images/load.sh baton
    dev/helm uninstall baton --namespace baton-demo --ignore-not-found --wait
    BATON_CHART="$folder/baton.tgz" nextest 'binary(=e2e) & test(/^failover::/)'
  done
  rm -r "$folder"
}

# A Helm upgrade from the first release, which had only existing servers.
stage_upgrade() {
  local released
  released="$(dev/released/build.sh 6b150e1)"
  node_with upgrade 1.34
  BATON_BINARY="$released/baton" BATON_IMAGE_TAG=released dev/images/load.sh baton
  BATON_RELEASED_CHART="$released/chart" nextest 'binary(=e2e) & test(/^released::/)' --run-ignored all
}

# A Helm upgrade from the first release with instances and backups.
stage_upgrade_instances() {
  local released
  released="$(dev/released/build.sh 0b8b100)"
  node_with upgrade 1.34
  BATON_BINARY="$released/baton" BATON_IMAGE_TAG=released dev/images/load.sh baton
  operator_chart="$released/chart" operator_for_instances "$busy_node,image.tag=released" mysql-8.4
  nextest 'binary(=instances) & test(/^released::/)' --run-ignored all --no-capture
}
