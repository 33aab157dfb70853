#!/bin/bash
# Ends this checkout's local cluster and removes all of its state. Safe to run at
# any time, also after a crash and when there is no cluster; never touches the
# cluster of another checkout.
set -euo pipefail
# shellcheck source=dev/kubernetes/cluster.sh
. "$(dirname "$0")/cluster.sh"

# thaw: a frozen process would not die (cgroup v1) and everybody would wait for it.
thaw() {
  [ -d "/sys/fs/cgroup/freezer/$BATON_NAME" ] || return 0
  find "/sys/fs/cgroup/freezer/$BATON_NAME" -name freezer.state |
    while read -r file; do echo THAWED >"$file" || true; done
}

# loop_devices: prints the names of the loop devices of this cluster's volumes.
loop_devices() {
  { grep -lsF "$volumes/" /sys/block/loop*/loop/backing_file || true; } | cut -d/ -f4
}
no_loop_devices() { [ -z "$(loop_devices)" ]; }

# reset_write_caches: provisioner.py turns flushes off, and the next user of a loop device would inherit that.
reset_write_caches() {
  local device
  for device in $(loop_devices); do echo 'write back' >"/sys/block/$device/queue/write_cache"; done
}

# end_processes: the holder takes with it every process, mount and pod network.
end_processes() {
  local parent child
  parent="$(holder_parent)"
  [ -n "$parent" ] || return 0
  child="$(holder)"
  kill -KILL ${child:+"$child"} "$parent" 2>/dev/null || true
  wait_until "the cluster's process $parent to exit" true ended "$child"
}

# ended HOLDER_PID
ended() { [ -z "$(holder_parent)" ] && { [ -z "$1" ] || [ ! -d "/proc/$1" ]; }; }

# remove_cgroups: children first; the kernel may need a moment after a kill.
remove_cgroups() {
  local top attempt
  for top in "/sys/fs/cgroup/$BATON_NAME" /sys/fs/cgroup/*/"$BATON_NAME"; do
    [ -d "$top" ] || continue
    for attempt in 1 2 3 4 5 6 7 8 9 10; do
      find "$top" -depth -type d -exec rmdir {} + 2>/dev/null || true
      [ -d "$top" ] || break
      sleep "0.$attempt"
    done
    [ ! -d "$top" ] || say "warning: $top could not be removed"
  done
}

# remove_mounts: none are expected; one left behind must not lose files of others.
remove_mounts() {
  awk -v below="$state/" 'index($2, below) == 1 { print $2 }' /proc/self/mounts |
    sort -r | while read -r path; do umount -l "$path"; done
}

remove_files() {
  [ ! -e "$netns" ] || ip netns del "$BATON_NAME"
  rm -rf --one-file-system "${state:?}" "${pids:?}" "${kubeconfig:?}"
}

take_turns
[ -e "$pids" ] || [ -e "$netns" ] || [ -e "$state" ] || exit 0
start=$(now_ms)
thaw
reset_write_caches
end_processes
remove_cgroups
remove_mounts
wait_until "the kernel to detach the loop devices" loop_devices no_loop_devices
remove_files
say "- local Kubernetes of this checkout removed in $(seconds_since "$start") s"
