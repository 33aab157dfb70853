#!/bin/bash
# Drops a table, finds that transaction in the archive, and restores to just before it into a new cluster.
set -euo pipefail
# shellcheck source=dev/demo/lib.sh
. "$(dirname "$0")/lib.sh"

sql() { kube exec "$1" --container mysql -- mysql --defaults-file=/run/baton/client.cnf -NBe "$2"; }
table="orders.invoices_$(date +%s)"
find_drop() { kube exec "deployment/$cluster-archiver" -- /usr/bin/baton repository find-drop "$table" 2>/dev/null; }
archived() { find_drop >/dev/null; }

say "- creating the table $table with 3 rows, and dropping it ..."
sql "$(shop | query primary_pod)" "CREATE TABLE $table (id INT PRIMARY KEY); INSERT INTO $table VALUES (1), (2), (3); DROP TABLE $table"
await "the archive" "dev/kubectl -n $demo logs deployment/$cluster-archiver" archived
found="$(find_drop)"
say "  $found"

say "- restoring to just before that transaction ..."
delete mysqlcluster restored
delete persistentvolumeclaim restored-1
shop | jq --arg gtid "${found%% *}" '{apiVersion, kind, metadata: {name: "restored"}, spec: {
  instances: {count: 1, image: .spec.instances.image, storage: {size: "2Gi", whenDeleted: "Delete"}},
  restore: {volume: .spec.backup.volume, history: .status.backup.history, to: {beforeGtid: $gtid}}}}' |
  kube create --filename - >/dev/null
cluster=restored
follow "the restore" 'is_true("Ready") and is_true("UpToDate")'
say "  $(shop | jq -r .status.restore.message)"
rows="$(sql restored-1 "SELECT COUNT(*) FROM $table")"
[ "$rows" = 3 ] || die "the restored table has $rows rows instead of 3"
say "  the cluster restored has $table with its 3 rows"
