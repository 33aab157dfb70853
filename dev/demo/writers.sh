#!/bin/bash
# Starts the writers in their own pod and waits until writes are confirmed.
set -euo pipefail
# shellcheck source=dev/demo/lib.sh
. "$(dirname "$0")/lib.sh"

hint="dev/kubectl -n $demo logs writers"
write_progress() { progress; history | jq -r '"\(.acknowledged) rows committed"'; }
acknowledged() { history 2>/dev/null | jq -e '.acknowledged > 200' >/dev/null; }

say "- starting 8 writers that write through the Service $cluster-primary ..."
delete pod writers
manifest "$here/writers.yaml" | kube apply --server-side --filename - >/dev/null
wait_until "the first 200 rows" write_progress acknowledged || die "for details, run: $hint"
