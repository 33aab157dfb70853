#!/bin/bash
# Starts a rolling update to the other tag of the MySQL 8.4 image. The other images have one tag, so it restarts those.
set -euo pipefail
# shellcheck source=dev/demo/lib.sh
. "$(dirname "$0")/lib.sh"

image="$(shop | jq -r .spec.instances.image)"
revision="$(shop | jq .status.rollout.revision)"

started() { shop | jq -e ".status.rollout.revision != $revision" >/dev/null; }

update_to() {
  begin_step "update to ${1##*/}"
  kube patch mysqlcluster "$cluster" --type merge --patch "{\"spec\": {\"instances\": {\"image\": \"$1\"}}}" >/dev/null
}

case $image in
  */mysql:8.4) update_to "$image-again" ;;
  *:8.4-again) update_to "${image%-again}" ;;
  *)
    begin_step "rolling restart"
    kube annotate mysqlcluster "$cluster" --overwrite "mysql.baton.dev/restart=$(now_ms)" >/dev/null
    ;;
esac
# An annotation does not change the generation, so the conditions alone cannot show that the update has started.
await "the update to start" "dev/kubectl -n $demo describe mysqlcluster $cluster" started
end_step
