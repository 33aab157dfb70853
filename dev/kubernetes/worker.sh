#!/bin/bash
# Adds, removes and disturbs the worker nodes of this checkout's local cluster. A worker has its own network, mount, PID and UTS
# namespaces inside those of the cluster, and its own containerd, kubelet and kube-proxy. All its traffic passes node0.
#
# usage: dev/kubernetes/worker.sh COMMAND WORKER...      WORKER is worker1 to worker99; several are handled at the same time
#   add         creates the worker in zone-a, zone-b or zone-c, by its number; LABELS=KEY=VALUE,... adds or overrides labels
#   remove      powers it off for good, and deletes its Node
#   drain       runs kubectl drain --ignore-daemonsets
#   power-off   ends it at once: no packet escapes, and its volumes lose what was not flushed
#   shut-down   sends SIGTERM to its containers as a graceful node shutdown does, and powers it off after at most 30 s
#   power-on    starts it again
#   partition   drops all its packets
#   cut-api     drops only its packets to the API server, so that kube-proxy keeps old endpoints
#   hang        freezes its kubelet
#   heal        ends partition, cut-api and hang
set -euo pipefail
# shellcheck source=dev/kubernetes/cluster.sh
. "$(dirname "$0")/cluster.sh"

kubectl() { "$kube/enter.sh" kubectl "$@"; }
is_on() { [ -n "$(worker_holder)" ]; }

# in_network COMMAND...: runs in the worker's network namespace, which outlives a power-off.
in_network() { in_cluster nsenter --net="/run/netns/$worker" -- "$@"; }

# drop MATCH_IN MATCH_OUT: discards packets without any response.
drop() {
  in_network nft "table inet faults {
    chain incoming { type filter hook prerouting priority -400; iifname uplink $1 drop; }
    chain outgoing { type filter hook postrouting priority 400; oifname uplink $2 drop; }
  }"
}

make_network() {
  # shellcheck disable=SC2016  # expanded by the inner shell
  in_cluster bash -euc '
    name=$1 ip=$2 pods=$3 gateway=$4
    [ ! -e "/run/netns/$name" ] || ip netns delete "$name"
    # Sockets that wait for a timeout keep the earlier namespace and its link.
    ip link delete "$name" 2>/dev/null || true
    ip netns add "$name"
    ip link add "$name" up type veth peer name uplink netns "$name"
    ip route add "$ip" dev "$name" src "$gateway"
    ip route add "$pods" via "$ip" dev "$name" src "$gateway"
    ip -netns "$name" link set lo up
    ip -netns "$name" link set uplink up
    ip -netns "$name" addr add "$ip/32" dev uplink
    ip -netns "$name" route add default via "$gateway" dev uplink onlink
    ip -netns "$name" route add blackhole "$pods"
  ' network "$worker" "$node_ip" "$pod_range" "$control_ip"
  in_network bash -c 'echo 1 >/proc/sys/net/ipv4/ip_forward'
}

start_holder() {
  # The /proc of the cluster is still mounted when the holder reads its own pid.
  # shellcheck disable=SC2016  # expanded by the inner shell
  in_network setsid --fork unshare --mount --propagation slave --pid --uts --fork --kill-child bash -euc '
    read -r pid _ </proc/self/stat
    mount -t proc proc /proc
    umount --lazy /var/lib/kubelet /var/lib/cni /run/containerd /run/netns /var/log/containers
    hostname "$2"
    echo "$pid" >"$1"
    exec catatonit -P
  ' holder "$node_pids/holder.pid" "$worker" </dev/null >>"$node_logs/holder.log" 2>&1
  wait_until "the namespaces of $worker" true is_on
}

power_on() {
  [ -d "$node_pids" ] || die "there is no $worker; create it with: dev/kubernetes/worker.sh add $worker"
  is_on || { make_network; start_holder; }
  "$kube/node.sh" "$worker"
}

add() {
  local zones=(c a b)
  if [ ! -d "$node_pids" ]; then
    "$kube/pki.sh" "$worker"
    mkdir -p "$node_pids" "$node_logs"
    echo "topology.kubernetes.io/zone=zone-${zones[${worker#worker} % 3]}${LABELS:+,$LABELS}" >"$node_pids/labels"
  fi
  power_on
}

# used_volumes: prints the mount points of the volumes that the worker's pods use.
used_volumes() { inside findmnt --raw --noheadings --output TARGET,FSTYPE | sed -nE "s|^/var/lib/kubelet/.*/(pvc-[^/]+) xfs\$|$volumes/\1|p" | sort -u; }

# shellcheck disable=SC2317  # called by wait_until
holder_ended() { ! in_cluster test -d "/proc/$1"; }
# shellcheck disable=SC2317  # called by wait_until
detached() { ! grep -qsFx "$1.img" /sys/block/loop*/loop/backing_file; }

# remount VOLUME: mounts a file system again that was shut down, which replays its log. The provisioner may have removed it.
remount() {
  local device
  device="$(in_cluster findmnt --noheadings --output SOURCE --mountpoint "$1")" || return 0
  echo 'write back' >"/sys/block/${device#/dev/}/queue/write_cache"
  in_cluster umount "$1"
  wait_until "the kernel to detach $1" true detached "$1"
  [ -e "$1.img" ] || return 0
  in_cluster mount -t xfs -o loop,noatime,allocsize=4k "$1.img" "$1"
  device="$(in_cluster findmnt --noheadings --output SOURCE --mountpoint "$1")"
  echo 'write through' >"/sys/block/${device#/dev/}/queue/write_cache"
}

power_off() {
  local pid used volume
  is_on || return 0
  pid="$(worker_holder)" used="$(used_volumes)"
  drop '' ''
  for volume in $used; do in_cluster xfs_io -x -c shutdown "$volume" || true; done
  in_cluster kill -KILL "$pid"
  wait_until "the end of $worker" true holder_ended "$pid"
  rm -f "$node_pids"/*.pid "$node_pids"/*.sock
  for volume in $used; do remount "$volume"; done
}

# containers: prints the pids, as the worker sees them, of the first processes of its containers other than the sandboxes.
containers() {
  # shellcheck disable=SC2016  # expanded by the inner shell
  inside bash -c 'for file in /run/containerd/state/*/k8s.io/*/init.pid; do
    pid=$(cat "$file") && grep -qsvx -e catatonit -e pause "/proc/$pid/comm" && echo "$pid"; done; true'
}

shut_down() {
  local running deadline=$((SECONDS + 30))
  # A kubelet that shuts its node down starts nothing again.
  signal kubelet STOP
  mapfile -t running < <(containers)
  [ "${#running[@]}" = 0 ] || inside kill -TERM "${running[@]}" || true
  while [ -n "$(containers)" ] && [ "$SECONDS" -lt "$deadline" ]; do sleep 0.5; done
  power_off
}

remove() {
  power_off
  kubectl delete node "$worker" --ignore-not-found >/dev/null
  [ ! -d "$node_pids" ] || in_cluster ip netns delete "$worker"
  rm -rf --one-file-system "${node_pids:?}" "${node_state:?}"
}

heal() {
  is_on || return 0
  in_network nft 'table inet faults; delete table inet faults'
  signal kubelet CONT
}

execute() {
  use_worker "$2"
  case $1 in
    add) add ;;
    remove) remove ;;
    heal) heal ;;
    power-on) power_on ;;
    power-off) power_off ;;
    shut-down) shut_down ;;
    drain) kubectl drain "$worker" --ignore-daemonsets --timeout=280s ;;
    partition) drop '' '' ;;
    cut-api) drop 'tcp sport 6443' 'tcp dport 6443' ;;
    hang) signal kubelet STOP ;;
    *) die "unknown command $1; the top of dev/kubernetes/worker.sh lists them" ;;
  esac
}

[ "$#" -ge 2 ] || die "usage: dev/kubernetes/worker.sh COMMAND WORKER..."
[ -n "$(holder)" ] || die "the local cluster is not running; start it with dev/kubernetes/up.sh --workers"
BATON_KUBERNETES="$(started_version)"
export BATON_KUBERNETES
jobs=() status=0
for name in "${@:2}"; do
  execute "$1" "$name" &
  jobs+=("$!")
done
for job in "${jobs[@]}"; do wait "$job" || status=1; done
exit "$status"
