#!/bin/bash
# Serves the web page of the running demo on this machine's loopback address, until Ctrl-C.
#
# usage: dev/demo/web.sh [PORT]   default: 3000
set -euo pipefail
# shellcheck source=dev/demo/lib.sh
. "$(dirname "$0")/lib.sh"

port=${1:-3000}
run="$BATON_ROOT/dev/kubernetes/run.sh"
forward=("$run" kubectl --namespace "$demo" port-forward "deployment/$release" "$port:3000")

"$run" kubectl --namespace "$demo" get deployment "$release" >/dev/null 2>&1 || die "the demo is not running; start it with: make demo"
if [ "$("$BATON_ROOT/dev/kubernetes/which.sh")" != local ]; then
  say "Open http://localhost:$port in a browser. Ctrl-C ends this command."
  exec "${forward[@]}"
fi

# The local cluster has its own network namespace, so a Unix socket joins its loopback address to this one.
"$BATON_ROOT/dev/tools.sh" socat
socket="$BATON_SOCKETS/web-$port.sock"
mkdir -p "$BATON_SOCKETS"
trap 'jobs -p | xargs --no-run-if-empty kill 2>/dev/null' EXIT
"${forward[@]}" >/dev/null &
"$run" socat "UNIX-LISTEN:$socket,fork,unlink-early,mode=600" "TCP:127.0.0.1:$port,retry=50,interval=0.1" &
socat "TCP-LISTEN:$port,bind=127.0.0.1,fork,reuseaddr" "UNIX-CONNECT:$socket,retry=50,interval=0.1" &
say "Open http://localhost:$port in a browser. Ctrl-C ends this command."
wait -n || true
die "the forwarding has ended; run the command again, or choose another port with: make demo-web PORT=3001"
