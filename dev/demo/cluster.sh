#!/bin/bash
# Applies shop.yaml, and waits for the servers, the database and the account. Reuses those of an earlier run.
set -euo pipefail
# shellcheck source=dev/demo/lib.sh
. "$(dirname "$0")/lib.sh"

ready() { kube get "$1" orders --output json | query 'is_true("Ready")' --exit-status >/dev/null; }
proxied() { shop | query 'is_true("ProxyReady")' --exit-status >/dev/null; }

# An earlier run may have ended while a server was frozen.
for pod in $(kube get pods --selector mysql.baton.dev/instance --output name); do
  signal CONT "$pod" 2>/dev/null || true
done
acknowledge_failovers

earlier="$(kube get mysqlcluster "$cluster" --ignore-not-found --output json)"
# Baton stops replacing instances while it retains two claims.
for claim in $(jq -r '.status.rollout.retainedClaims[]?.name' <<<"$earlier"); do
  say "- deleting the claim $claim, which was retained in an earlier run ..."
  delete persistentvolumeclaim "$claim"
done

# Keep the image of an earlier run, because a change would start a rolling update.
image="$(jq -r '.spec.instances.image // empty' <<<"$earlier")"
yaml="$(sed "s|localhost/mysql:8.4|${image:-${BATON_DEMO_IMAGE:-${IMAGES:-localhost}/mysql:$series}}|" "$here/shop.yaml")"
say "- applying this manifest ..."
sed '/^#/d; s/^/    /' <<<"$yaml" >&2
kube apply --server-side --force-conflicts --filename - <<<"$yaml" >/dev/null
follow "the servers" healthy
await "the proxy" "dev/kubectl -n $demo describe mysqlcluster $cluster" proxied
for kind in mysqldatabase mysqluser; do
  await "the $kind" "dev/kubectl -n $demo describe $kind orders" ready "$kind"
done
kube get mysqlclusters,mysqldatabases,mysqlusers >&2
