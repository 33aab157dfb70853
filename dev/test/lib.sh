#!/bin/bash
# The steps that the stages share: building and running tests, and starting a Kubernetes.
# shellcheck source=dev/lib.sh
. dev/lib.sh

# Property tests draw the same cases in every run. make test-fast draws new ones.
export PROPTEST_RNG_SEED=1

# nextest [ARGUMENT...]: runs the stage's tests, inside its Kubernetes if it has one. The variable `only` can narrow them.
nextest() {
  call_nextest run "$@" 2>&1 | tee --append "$BATON_TEST_RUN/tests.log" >&2
}

# call_nextest COMMAND [ARGUMENT...]
call_nextest() {
  local program
  program="$(dev/conda/fetch.sh cargo-nextest)/cargo-nextest"
  compile
  ${BATON_INSTANCE:+dev/kubernetes/enter.sh} "$program" nextest "$@" \
    --binaries-metadata "$BATON_TEST_RUN/binaries.json" --cargo-metadata "$BATON_TEST_RUN/cargo.json" \
    --filterset "($BATON_TEST_FILTER) & (${only:-all()}) & (${NEXTEST_FILTER:-all()})"
}

# kubernetes INSTANCE VERSION [--control-plane]: starts a Kubernetes that is removed when the stage ends.
kubernetes() {
  compile
  export BATON_INSTANCE=test-$1 BATON_KUBERNETES=$2 CLUSTER=local
  trap 'dev/kubernetes/down.sh || say "the local Kubernetes was not removed"' EXIT
  dev/kubernetes/up.sh "${@:3}"
  # Writing back the build and the downloads can block reads of programs for seconds.
  sync
}

# control_plane INSTANCE: starts an API server for the tests that run servers and operators as processes.
control_plane() {
  kubernetes "$1" 1.34 --control-plane
  use_memory
}

# node_with INSTANCE VERSION [PROGRAM]: starts a whole node with the images of MySQL and of the operator.
node_with() {
  kubernetes "$1" "$2"
  BATON_BINARY="${3:-$PWD/target/debug/baton}" dev/images/load.sh mysql baton
}

# workers_with INSTANCE VALUES [PROGRAM]: starts three worker nodes with the operator.
workers_with() {
  kubernetes "$1" 1.34 --workers
  BATON_BINARY="${3:-$PWD/target/debug/baton}" dev/images/load.sh baton
  operator_for_instances "$2" mysql-8.4
}

# operator_for_instances VALUES IMAGE...: loads the MySQL images, and installs the operator that all tests of tests/instances share.
# The variable operator_chart can name another chart. Helm takes over the CRDs if earlier tests have installed them.
operator_for_instances() {
  dev/images/load.sh "${@:2}"
  dev/helm upgrade --install baton "${operator_chart:-charts/baton}" --namespace baton-system --create-namespace \
    --take-ownership --force-conflicts \
    --set image.tag=dev,instances.enabled=true,backups.enabled=true,users.enabled=true --set "$1" --wait --timeout 300s >/dev/null
}

# Builds the tests once per run and lists them. With that list nextest does not call Cargo, which has no network in a Kubernetes.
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

# Removes the objects of the tests that ran without a node. A kubelet would start their Jobs, and an installed operator would
# probe their servers.
remove_test_objects() {
  local namespace name
  [ -n "$(dev/kubectl get crd --output name)" ] || return 0
  dev/kubectl get mysqlclusters,mysqlfailovers --all-namespaces --output json |
    jq -r '.items[] | select(.metadata.finalizers) | "\(.metadata.namespace) \(.kind)/\(.metadata.name)"' |
    while read -r namespace name; do
      dev/kubectl --namespace "$namespace" patch "$name" --type merge --patch '{"metadata": {"finalizers": null}}'
    done
  dev/kubectl delete mysqlclusters,mysqlfailovers,mysqlswitchovers,jobs,pods --all --all-namespaces --timeout 120s
}
