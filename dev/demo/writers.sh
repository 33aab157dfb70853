#!/bin/bash
# Starts the writers in their own pod and waits until writes are confirmed.
set -euo pipefail
# shellcheck source=dev/demo/lib.sh
. "$(dirname "$0")/lib.sh"

say "- starting 8 writers that connect through the Service $cluster with the Secret orders-db ..."
delete pod writers
manifest "$here/writers.yaml" | kube apply --server-side --filename - >/dev/null
topic=^writers await "the first 200 rows" "dev/kubectl -n $demo logs writers" confirmed_more_than 200
