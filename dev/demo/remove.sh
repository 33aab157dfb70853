#!/bin/bash
# Removes the demo from a cluster that keeps running. Also removes the CRDs if the demo installed them and no other
# MysqlCluster exists.
set -euo pipefail
# shellcheck source=dev/demo/lib.sh
. "$(dirname "$0")/lib.sh"

# Delete these first, while Baton still runs and can remove their finalizers.
kube delete mysqlusers,mysqldatabases --all --ignore-not-found >&2 || true
kube delete mysqlclusters --all --ignore-not-found >&2 || true
helm uninstall "$release" --namespace "$demo" --ignore-not-found >&2
delete namespace "$demo"
ours="$(kubectl get crds --output json | jq -r --arg release "$release" '.items[] |
  select(.spec.group == "mysql.baton.dev" and .metadata.annotations["meta.helm.sh/release-name"] == $release) | .metadata.name')"
[ -n "$ours" ] || exit 0
if [ -n "$(kubectl get mysqlclusters --all-namespaces --output name)" ]; then
  say "- keeping the CRDs, because another MysqlCluster exists"
else
  # shellcheck disable=SC2086  # one name a word
  kubectl delete crd $ours >&2
fi
