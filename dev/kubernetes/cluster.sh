#!/bin/bash
# What the scripts of the local Kubernetes share: where this checkout's cluster
# keeps its things and how they reach its processes. Meant to be sourced.
#
# All processes of a cluster live in three namespaces of their own: network, mount
# and process ids. The network namespace has a name (in /run/netns) so that
# anybody can enter it. The other two belong to one process, the holder, which is
# process 1 inside: when it dies the kernel ends everything in there and drops its
# mounts, so nothing can be left over and no unrelated process can be killed.
# shellcheck source=dev/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"
# shellcheck source=dev/wait.sh
. "$BATON_ROOT/dev/wait.sh"

kube="$BATON_ROOT/dev/kubernetes"
# State of the cluster, thrown away with it.
state="$BATON_RUN/kubernetes"
pki="$state/pki"
logs="$state/log"
# For each PersistentVolume, the image NAME.img and its mount point NAME.
volumes="$state/volumes"
# Links to the kubectl and helm that belong to the running cluster.
clients="$state/bin"
# Pids are kept outside the checkout: `git clean` must not make us forget them.
pids="$BATON_SOCKETS"
netns="/run/netns/$BATON_NAME"
kubeconfig="$BATON_RUN/kubeconfig"
# The benchmark range 198.18.0.0/15 is never routed anywhere.
node_ip=198.18.0.1
node_name=node0
service_range=198.19.0.0/16
api_service_ip=198.19.0.1
dns_ip=198.19.0.10
pod_range=${BATON_POD_RANGE:-198.18.1.0/24}
api_url="https://$node_ip:6443"
# The node that a script works on: node0, which has the control plane, or the worker that use_worker selects.
node_state=$state node_pids=$pids node_logs=$logs node_cgroup=$BATON_NAME worker=''
control_ip=$node_ip
export node_state node_cgroup control_ip
export kube state pki logs volumes clients pids netns kubeconfig node_ip node_name service_range \
  api_service_ip dns_ip pod_range api_url

# take_turns: one script at a time may change the cluster of this checkout.
# Everything started later must close descriptor 8, or the lock would outlive us.
take_turns() {
  exec 8>"/run/$BATON_NAME.lock"
  flock -n 8 || { say "- waiting for another script that works on this cluster ..."; flock -w 3600 8; }
}

# started_version: prints the BATON_KUBERNETES of the cluster, or nothing if its namespaces are not set up.
started_version() { cat "$pids/version" 2>/dev/null || true; }

# holder_parent: pid of the process above the holder; nothing when there is none.
# It is ours only if it names our run folder: pids are reused.
holder_parent() {
  local pid
  pid="$(cat "$pids/holder.pid" 2>/dev/null)" || return 0
  if tr '\0' '\n' 2>/dev/null <"/proc/$pid/cmdline" | grep -Fxq -e "--wd=$BATON_RUN"; then
    printf '%s\n' "$pid"
  fi
}

# holder: pid of process 1 of the cluster, as the host sees it; or nothing.
holder() {
  local parent
  parent="$(holder_parent)"
  [ -n "$parent" ] || return 0
  tr ' ' '\n' 2>/dev/null <"/proc/$parent/task/$parent/children" | sed -n 1p
}

# in_cluster COMMAND...: runs in all namespaces of the cluster, which are those of node0.
in_cluster() { nsenter --target "$(holder)" --net --mount --pid -- "$@"; }

# use_worker NAME: makes `inside`, `ensure` and the node's variables refer to the worker NAME.
use_worker() {
  [[ $1 =~ ^worker([1-9][0-9]?)$ ]] || die "$1 is not the name of a worker; expected worker1 to worker99"
  local number=${BASH_REMATCH[1]}
  worker=$1 node_name=$1 node_ip=198.18.0.$((10 + number)) pod_range=198.18.$((10 + number)).0/24
  node_state=$state/$1 node_pids=$pids/$1 node_logs=$logs/$1 node_cgroup=$BATON_NAME/$1
}

# workers: prints the names of the workers, whether they are on or off.
workers() { find "$pids" -maxdepth 1 -name 'worker*' -type d -printf '%f\n' 2>/dev/null | sort -V; }

# worker_holder: pid of process 1 of the worker, as the cluster sees it; nothing while the worker is off.
worker_holder() { cat "$node_pids/holder.pid" 2>/dev/null || true; }

# inside COMMAND...: runs in all namespaces of the node.
inside() {
  [ -n "$worker" ] || { in_cluster "$@"; return; }
  in_cluster nsenter --target "$(worker_holder)" --net --mount --pid --uts -- "$@"
}

# alive NAME: is the daemon NAME running? Its pid counts inside the cluster only.
alive() {
  local pid
  pid="$(cat "$node_pids/$1.pid" 2>/dev/null)" || return 1
  inside grep -Fqz -e "$1" "/proc/$pid/cmdline" 2>/dev/null
}

# ensure NAME COMMAND...: starts the daemon NAME unless it runs. One of COMMAND's
# words contains NAME: that is how `alive` knows it again.
ensure() {
  local name=$1
  shift
  alive "$name" && return 0
  rm -f "$node_pids/$name.pid"
  # shellcheck disable=SC2016  # expanded by the inner shell, whose pid it is
  inside setsid --fork env -i PATH="${daemon_path:-$PATH}" HOME=/root bash -c \
    'echo "$$" >"$1"; exec 8>&- >>"$2" 2>&1 </dev/null; shift 2; exec "$@"' \
    start "$node_pids/$name.pid" "$node_logs/$name.log" "$@"
  wait_until "the process of $name" true test -s "$node_pids/$name.pid"
}

# ensure_component NAME ARGUMENT...: like `ensure`, for a program of Kubernetes. The source build has all in one program.
ensure_component() {
  local folder
  folder="$("$kube/build.sh" kubernetes)"
  if [ "$BATON_KUBERNETES" = source ]; then
    ensure "$1" "$folder/localkube" "$@"
  else
    ensure "$1" "$folder/$1" "${@:2}"
  fi
}

# signal NAME SIGNAL: to a daemon of this cluster.
signal() {
  alive "$1" || die "$1 does not run in this checkout; start it with dev/kubernetes/up.sh"
  inside kill "-$2" "$(cat "$node_pids/$1.pid")"
}

# wait_for WHAT DAEMON COMMAND...: waits until COMMAND succeeds. Ends the script if DAEMON exits or stops logging new
# kinds of messages.
wait_for() {
  local daemon=$2
  wait_until "$1" daemon_progress daemon_ready "${@:3}" || daemon_failed "is not ready"
}
daemon_progress() { distinct_messages <"$node_logs/$daemon.log" | sed -E 's/^[IWEF][0-9]{4} [^]]*\] //'; }
daemon_ready() {
  ! "$@" >/dev/null 2>&1 || return 0
  alive "$daemon" || daemon_failed "has exited"
  return 1
}
daemon_failed() {
  say "error: $daemon $1; the end of $node_logs/$daemon.log:"
  tail -n 25 "$node_logs/$daemon.log" | cut -c1-300 | sed 's/^/    /' >&2
  exit 1
}

# http_ok URL: succeeds if URL, in the cluster's network, returns a success status.
http_ok() { nsenter --net="$netns" curl -sf --noproxy '*' --max-time 5 "$1"; }

# api PATH: asks the API server as administrator; a paused one is not waited for.
api() {
  nsenter --net="$netns" curl -sS --fail --noproxy '*' --max-time 5 --cacert "$pki/ca.crt" \
    --cert "$pki/admin.crt" --key "$pki/admin.key" "$api_url$1"
}
api_ready() { api /readyz; }
account_ready() { api /api/v1/namespaces/default/serviceaccounts/default; }
node_ready() {
  api "/api/v1/nodes/$node_name" |
    jq -e '.status.conditions[] | select(.type == "Ready" and .status == "True")'
}
