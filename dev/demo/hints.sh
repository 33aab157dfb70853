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
  make demo         # runs the demo again
  make demo-down    # removes the demo
TEXT
