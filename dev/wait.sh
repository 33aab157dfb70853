#!/bin/bash
# Waits that are bounded by lack of progress instead of a fixed time. Source this file after lib.sh.
#
#   BATON_STALL_SECONDS   how long a wait may go without progress on an idle machine, default: 120

# stall_limit: prints the allowed seconds without progress, multiplied by the load per core, between 1 and 5.
stall_limit() {
  awk -v limit="${BATON_STALL_SECONDS:-120}" -v cores="$(nproc)" \
    '{ load = $1 / cores; printf "%d\n", limit * (load < 1 ? 1 : load > 5 ? 5 : load) }' /proc/loadavg
}

# wait_until WHAT PROGRESS COMMAND...: runs COMMAND until it succeeds. Returns 1 if progress stalls.
#
# PROGRESS is a command without arguments that prints the current state, one fact per line. Only a line that it has not
# printed before counts as progress, so a crash loop does not extend the wait. The user sees the last new line that matches the
# regular expression in the variable `topic`, by default any.
wait_until() {
  local what=$1 progress=$2 began=$SECONDS checked=$SECONDS advanced=$SECONDS shown=$SECONDS latest='' news='' line
  local -A seen=()
  shift 2
  until "$@"; do
    sleep 0.2
    [ $((SECONDS - checked)) -ge 5 ] || continue
    checked=$SECONDS
    while IFS= read -r line; do
      if [ -n "$line" ] && [ -z "${seen[$line]:-}" ]; then
        seen[$line]=1 latest=$line advanced=$SECONDS
        [[ ! $line =~ ${topic:-.} ]] || news=$line
      fi
    done < <("$progress" 2>/dev/null || true)
    if [ $((SECONDS - advanced)) -ge "$(stall_limit)" ]; then
      say "error: no progress for $((SECONDS - advanced)) s while waiting for $what${latest:+; last change: $latest}"
      return 1
    fi
    if [ -n "$news" ] || [ $((SECONDS - shown)) -ge 30 ]; then
      say "  waiting for $what ($((SECONDS - began)) s)${news:+: ${news:0:140}}"
      shown=$SECONDS news=''
    fi
  done
}

# distinct_messages: filters a log down to the first line of each kind. Words with digits (times, IDs) are not compared.
distinct_messages() { awk '{ kind = $0; gsub(/[^ ]*[0-9][^ ]*| /, "", kind) } !seen[kind]++'; }

# pod_progress NAMESPACE: prints the events, the logs of starting pods and the state of each pod, for wait_until.
pod_progress() {
  local options=(--namespace "$1" --request-timeout 30s) states pod
  kubectl "${options[@]}" get events --output json | jq -r '.items[] | "\(.involvedObject.name): \(.reason)"'
  states="$(kubectl "${options[@]}" get pods --output json | jq -r '.items[] | .status.containerStatuses[0] as $container |
    "\(.metadata.name) is " + if .metadata.deletionTimestamp then "terminating"
      elif $container.ready then "ready"
      elif $container.state.running then "starting"
      else $container.state.waiting.reason // $container.state.terminated.reason // .status.phase end')"
  awk '$3 == "starting" { print $1 }' <<<"$states" | while read -r pod; do
    kubectl "${options[@]}" logs "$pod" --limit-bytes 100000 | distinct_messages | sed -E "s/^([0-9TZ:.-]+ )?/$pod: /"
  done
  printf '%s\n' "$states"
}
