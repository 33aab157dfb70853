#!/bin/bash
# Freezes or resumes the API server of this checkout's local cluster. A frozen server accepts connections but never
# responds, which is the worst failure for its clients.
#
# usage: dev/kubernetes/apiserver.sh pause|resume
set -euo pipefail
# shellcheck source=dev/kubernetes/cluster.sh
. "$(dirname "$0")/cluster.sh"

case "${1:-}" in
  pause) signal kube-apiserver STOP ;;
  resume) signal kube-apiserver CONT ;;
  *) die "usage: dev/kubernetes/apiserver.sh pause|resume" ;;
esac
