#!/bin/bash
# Gives the cluster a backup repository on a volume, and waits until it can be restored.
set -euo pipefail
# shellcheck source=dev/demo/lib.sh
. "$(dirname "$0")/lib.sh"

begin_step "back up"
kube apply --server-side --field-manager demo-backup --filename "$here/backup.yaml" >/dev/null
kube patch mysqlcluster "$cluster" --type merge --patch '{"spec": {"backup": {"volume": {"claimName": "backups"}}}}' >/dev/null

restorable() { shop | jq -e '.status.backup.recoverable // [] | any(.until == null)' >/dev/null; }
backup_progress() {
  progress
  kube get mysqlbackups --output json | jq -r '.items[] | select(.status.message) | "MysqlBackup \(.metadata.name): \(.status.message)"'
}
topic=^MysqlBackup wait_until "the first backup" backup_progress restorable || die "for details, run: dev/kubectl -n $demo describe mysqlbackups"
kube get mysqlbackups >&2
end_step
