#!/bin/bash
# Describes the servers to Baton in one MysqlCluster and waits until it would survive the loss
# of its primary.
set -euo pipefail
# shellcheck source=dev/demo/lib.sh
. "$(dirname "$0")/lib.sh"

hint="dev/kubectl -n $demo describe mysqlcluster $cluster"
say "- creating the MysqlCluster ..."
kube apply --server-side --filename "$here/cluster.yaml" >/dev/null
# An unacknowledged failover from an earlier run would block the next one.
kube annotate mysqlfailovers --all --overwrite mysql.baton.dev/acknowledged-by=demo >/dev/null
await "the MysqlCluster to be Ready" "$hint" is_true Ready
await "FailoverReady with $servers servers" "$hint" healthy
kube get mysqlclusters >&2
