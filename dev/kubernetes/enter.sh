#!/bin/bash
# Runs a command in the network namespace of this checkout's local cluster, where the API server, Services and pods are
# reachable. Sets KUBECONFIG and BATON_KUBERNETES, and puts the cluster's kubectl and helm first in PATH.
#
# usage: dev/kubernetes/enter.sh COMMAND...
set -euo pipefail
# shellcheck source=dev/kubernetes/cluster.sh
. "$(dirname "$0")/cluster.sh"

[ "$#" -gt 0 ] || die "usage: dev/kubernetes/enter.sh COMMAND..."
BATON_KUBERNETES="$(started_version)"
{ [ -e "$netns" ] && [ -e "$kubeconfig" ] && [ -n "$BATON_KUBERNETES" ]; } ||
  die "the local cluster is not running; start it with dev/kubernetes/up.sh"
export BATON_KUBERNETES KUBECONFIG="$kubeconfig" PATH="$clients:$PATH"
# No proxy is reachable from this network.
unset http_proxy https_proxy HTTP_PROXY HTTPS_PROXY all_proxy ALL_PROXY
exec nsenter --net="$netns" -- "$@"
