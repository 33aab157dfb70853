#!/bin/bash
# Starts a primary and three replicas and waits until they accept connections. Reuses the servers of an earlier run if
# they are healthy, and replaces them otherwise.
set -euo pipefail
# shellcheck source=dev/demo/lib.sh
. "$(dirname "$0")/lib.sh"

# thaw: an earlier run may have ended while a server was frozen.
thaw() {
  local pod
  for pod in $(kube get pods --selector app=shop --output name); do
    signal CONT "$pod" 2>/dev/null || true
  done
}

recovered() { thaw && healthy; }

# remove: deletes the MysqlCluster first, or Baton would see all servers fail. Then deletes the servers with their data.
remove() {
  say "- replacing the servers of an earlier run ..."
  delete mysqlcluster "$cluster"
  await "the removal of the Service" "dev/kubectl -n $demo get services" gone service "$cluster-primary"
  delete statefulset db --cascade=foreground
}

if [ -n "$(kube get mysqlclusters,statefulsets --output name)" ]; then
  BATON_STALL_SECONDS=20 wait_until "the servers of an earlier run" progress recovered || remove
fi
say "- starting a primary and three replicas of MySQL 9.7 ..."
manifest "$here/servers.yaml" | kube apply --server-side --filename - >/dev/null
await "the servers" "dev/kubectl -n $demo describe pods; dev/kubectl -n $demo logs db-0" rolled_out statefulset db
