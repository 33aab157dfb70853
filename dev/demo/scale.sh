#!/bin/bash
# Changes the number of instances with `kubectl scale`.
#
# usage: dev/demo/scale.sh COUNT
set -euo pipefail
# shellcheck source=dev/demo/lib.sh
. "$(dirname "$0")/lib.sh"

count="${1:?usage: dev/demo/scale.sh COUNT}"

begin_step "scale to $count instances"
kube scale mysqlcluster "$cluster" --replicas "$count" >/dev/null
end_step
