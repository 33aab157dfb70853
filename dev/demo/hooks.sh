#!/bin/bash
# Kills the primary again, now with a pre-check, a failover as a Job and a post-hook.
set -euo pipefail
# shellcheck source=dev/demo/lib.sh
. "$(dirname "$0")/lib.sh"

record() { kube get mysqlfailover "$(shop | jq -r .status.lastFailover.record)" --output json; }
hooks_succeeded() { record | jq -e '[.status.hooks[].outcome] == ["Succeeded", "Succeeded"]' >/dev/null; }
job_waits() {
  local job
  job="$(kube get jobs --output json | jq -er 'first(.items[] | select(.status.active).metadata.name | select(startswith("waiting-hooks")))')" &&
    kube logs "deployment/$release" --all-pods --tail -1 | grep "a waiting Job is ready.*$job" >/dev/null
}
patch() { kube patch mysqlcluster "$cluster" --type merge "$@" >/dev/null; }

say "- adding this to the manifest ..."
sed 's/^/    /' "$here/hooks.yaml" >&2
# The pre-check needs the writers, which the next run starts only after the cluster is healthy.
trap 'patch --patch "spec: {hooks: null, failover: {executor: null}}"' EXIT
patch --patch-file "$here/hooks.yaml"
await "the waiting Job" "dev/kubectl -n $demo describe jobs" job_waits
follow "a healthy cluster" healthy
"$here/fail-primary.sh" kill ", with hooks and a Job"
await "the hooks" "dev/kubectl -n $demo get mysqlfailovers -o yaml" hooks_succeeded
record | jq -r '.status | "  executor: \(.executor)", (.hooks[] | "  hook \(.name): \(.outcome), in the Job \(.job)")' >&2
