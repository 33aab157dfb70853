#!/bin/bash
# Prints commands for exploring the running demo.
set -euo pipefail
# shellcheck source=dev/demo/lib.sh
. "$(dirname "$0")/lib.sh"

cat <<TEXT

The demo is still running. Try these commands:
  dev/kubectl -n $demo get mysqlclusters,mysqlfailovers,mysqlswitchovers,mysqlbackups,pods,pvc
  dev/kubectl -n $demo describe mysqlcluster $cluster    # conditions and events
  dev/kubectl -n $demo get mysqlfailovers -o yaml    # evidence, candidates, steps and timings
  dev/kubectl -n $demo logs deployment/$release --prefix --all-pods
  dev/kubernetes/run.sh ${BATON_BINARY:-${results#"$BATON_ROOT"/}/bin/baton} kubectl -n $demo status $cluster    # the kubectl plugin
  make demo         # runs the demo again
  make demo-down    # removes the demo

To see the cluster in Baton's web page at http://localhost:3000, run:
  make demo-web
TEXT
