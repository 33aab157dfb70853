#!/bin/bash
# Names, waits and queries that the steps of the demo share. The steps run under dev/kubernetes/run.sh and source this file.
# shellcheck source=dev/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"
# shellcheck source=dev/wait.sh
. "$BATON_ROOT/dev/wait.sh"

# Everything of the demo is in this namespace, the operator too.
demo=baton-demo
release=baton-demo
cluster=shop
results="$BATON_RUN/demo"
here="$BATON_ROOT/dev/demo"
# The MySQL 8.4 image is built with micromamba.
series="${BATON_DEMO_MYSQL:-$(command -v micromamba >/dev/null && echo 8.4 || echo 9.7)}"
export demo release cluster results here series

# with_programs COMMAND...: runs COMMAND with the programs of the demo's build, unless the user has named others.
with_programs() {
  BATON_BINARY="${BATON_BINARY:-$results/bin/baton}" BATON_WRITERS_BINARY="${BATON_WRITERS_BINARY:-$results/bin/baton-writers}" "$@"
}

# kubectl: a single call that hangs must not block a wait forever.
kubectl() { timeout --foreground "$(stall_limit)" kubectl "$@"; }
kube() { kubectl --namespace "$demo" "$@"; }

# progress: prints the state of the pods, the servers and the MysqlCluster, for wait_until.
progress() {
  pod_progress "$demo"
  shop | jq -r '.status | (.conditions[]? | "\(.type) is \(.status) (\(.reason))"),
    (.servers[]? | "\(.address) is \(.state), role \(.role // "unknown")"),
    (.rollout.progress // empty), (.lastFailover // empty | "MysqlFailover \(.record) is \(.phase)")'
}

# [topic=PATTERN] await WHAT HINT COMMAND...: waits until COMMAND succeeds, and shows the changes that match PATTERN. If
# progress stalls, ends the script and suggests the command HINT.
await() { topic=${topic:-^$} wait_until "$1" progress "${@:3}" || die "for details, run: $2"; }

# gone KIND NAME: the object does not exist.
gone() {
  local found
  found="$(kube get "$@" --ignore-not-found --output name)" && [ -z "$found" ]
}

# delete KIND NAME [OPTION...]: deletes the object if it exists, and waits until it is gone.
delete() {
  kube delete "$@" --ignore-not-found --wait=false >/dev/null
  topic="^$2" await "the removal of $1 $2" "dev/kubectl -n $demo describe $1 $2" gone "$1" "$2"
}

# rolled_out KIND NAME: all pods of the Deployment or StatefulSet are up to date and ready.
rolled_out() {
  kube get "$@" --output json | jq -e '.spec.replicas as $wanted | .status.observedGeneration == .metadata.generation and
    (.status | [.replicas, .updatedReplicas, .readyReplicas] | all(. == $wanted))' >/dev/null
}

# manifest FILE: prints FILE with the image names for the cluster in use.
manifest() { sed -E "s|(image: \"?)localhost/|\1${IMAGES:-localhost}/|" "$1"; }

shop() { kube get mysqlcluster "$cluster" --output json; }

# query FILTER [OPTION...]: runs jq with the functions of demo.jq.
query() { jq -r -L "$here" "include \"demo\"; $1" "${@:2}"; }

# follow WHAT FILTER: prints each change of the instances until the jq FILTER is true for the MysqlCluster.
follow() {
  local since=$SECONDS printed=''
  # These lines replace the periodic ones of wait_until.
  wait_until "$1" progress show_and_test "$2" 2>&1 | sed -u '/^  waiting for /d' >&2 ||
    die "for details, run: dev/kubectl -n $demo describe mysqlcluster $cluster"
}

show_and_test() {
  local lines
  mapfile -t lines < <(shop | query "overview, ($1)")
  [ "${#lines[@]}" = 2 ] || return 1
  [ "${lines[0]}" = "$printed" ] || say "$(printf '  %3d s  %s' $((SECONDS - since)) "${lines[0]}")"
  printed=${lines[0]}
  [ "${lines[1]}" = true ] || { sleep 0.5 && false; }
}

# acknowledge_failovers: ends the cooldown, which would block the next failover.
acknowledge_failovers() {
  kube annotate mysqlfailovers --all --overwrite mysql.baton.dev/acknowledged-by=demo >/dev/null
}

# signal SIGNAL POD: sends SIGNAL to mysqld in POD. The official image has no pidof.
# shellcheck disable=SC2016  # expanded in the pod
signal() {
  kube exec "$2" --container mysql -- sh -c 'kill "-$1" $(grep -lsx mysqld /proc/[0-9]*/comm | cut -d / -f 3)' signal "$1"
}

writers_path="/api/v1/namespaces/$demo/pods/writers:8080/proxy"
# get PATH, post PATH TEXT: send a request to the writers and print the response.
get() { kubectl get --raw "$writers_path/$1"; }
post() { kubectl create --raw "$writers_path/$1" --filename - <<<"$2"; }

confirmed_rows() { get history | jq -e .acknowledged; }
confirmed_more_than() { [ "$(confirmed_rows 2>/dev/null || echo 0)" -gt "$1" ]; }

# await_writes: waits until 100 more rows are confirmed.
await_writes() {
  local rows
  rows="$(confirmed_rows)"
  await "confirmed writes" "dev/kubectl -n $demo get endpointslices" confirmed_more_than $((rows + 100))
}

# begin_step NAME: the writers' history is divided into steps at these marks.
begin_step() {
  say "- $1 ..."
  post mark "$1" >/dev/null
}

# measure: looks for every confirmed row on the current primary, and saves the figures of each step in steps.json.
measure() {
  mkdir -p "$results"
  post check "$(shop | jq -r .status.primary)" >"$results/check.json"
  # shellcheck disable=SC2016  # a variable of jq
  get history/full | query 'steps($check[0].lost)' --slurpfile check "$results/check.json" >"$results/steps.json"
}

# end_step: waits until the cluster is healthy, and prints what the writers noticed since begin_step.
end_step() {
  follow "a healthy cluster" healthy
  await_writes
  measure
  query 'last | "  writers: longest pause \(.pause_ms) ms, \(.failed) failed inserts, \(.lost) confirmed rows lost"' \
    "$results/steps.json" >&2
}
