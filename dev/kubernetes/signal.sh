#!/bin/bash
# Sends a signal to a program in a pod of this checkout's local cluster, from the node
# and so without the pod's or Kubernetes' help: KILL is a crash, STOP a hang, CONT
# ends the hang. Only pods of this cluster can be hit. KILL and STOP have taken effect when the script ends.
#
# usage: dev/kubernetes/signal.sh SIGNAL NAMESPACE/POD [PROGRAM]     default: mysqld; the instance manager is baton
set -euo pipefail
# shellcheck source=dev/kubernetes/cluster.sh
. "$(dirname "$0")/cluster.sh"

[ "$#" -ge 2 ] || die "usage: dev/kubernetes/signal.sh SIGNAL NAMESPACE/POD [PROGRAM]"
signal=$1 namespace=${2%%/*} pod=${2#*/} program=${3:-mysqld}

uid="$(api "/api/v1/namespaces/$namespace/pods/$pod" | jq -re .metadata.uid)" || die "no pod $namespace/$pod"
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
  top=/sys/fs/cgroup/$BATON_NAME
else
  top=/sys/fs/cgroup/pids/$BATON_NAME
fi

# runs_program PID: a program that was started through the dynamic loader has the loader's name, and is its argument.
runs_program() {
  case "$(cat "/proc/$1/comm" 2>/dev/null)" in
    "$program") return 0 ;;
    ld.so | ld-linux* | ld-musl*) [ "$(loaded_program "$1")" = "$program" ] ;;
    *) return 1 ;;
  esac
}

# loaded_program PID: prints the file name of the loader's first argument that is not an option.
loaded_program() {
  local words
  mapfile -d '' -s 1 words 2>/dev/null <"/proc/$1/cmdline" || return 0
  set -- "${words[@]}"
  while [[ ${1:-} == --* ]]; do
    [ "$1" = --inhibit-cache ] || shift
    shift || return 0
  done
  basename "${1:-}"
}

# has_effect PID: the process is gone or a zombie, or after STOP none of its threads runs.
has_effect() {
  local states
  states="$(ps -L -o state= -p "$1" | tr -d ' \n')" || return 0
  case $signal in
    KILL) [ "$states" = Z ] ;;
    STOP) [[ $states == *[TZ]* && $states != *[RS]* ]] ;;
  esac
}

found=0
while read -r pid; do
  runs_program "$pid" || continue
  # A short-lived process, such as a probe, may have exited since.
  kill "-$signal" "$pid" || [ ! -d "/proc/$pid" ]
  wait_until "the effect of $signal" true has_effect "$pid"
  found=1
done < <(find "$top" -path "*/pod$uid/*" -name cgroup.procs -exec cat {} +)
[ "$found" = 1 ] || die "no program $program runs in $namespace/$pod"
