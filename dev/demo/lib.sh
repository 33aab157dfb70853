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
servers=4
results="$BATON_RUN/demo"
here="$BATON_ROOT/dev/demo"
export demo release cluster servers results here

# kubectl: a single call that hangs must not block a wait forever.
kubectl() { timeout --foreground "$(stall_limit)" kubectl "$@"; }
kube() { kubectl --namespace "$demo" "$@"; }

# progress: prints the state of the pods, the servers and the MysqlCluster, for wait_until.
progress() {
  pod_progress "$demo"
  shop | jq -r '.status | (.conditions[]? | "\(.type) is \(.status) (\(.reason))"),
    (.servers[]? | "\(.address) is \(.state), role \(.role // "unknown")"),
    (.lastFailover // empty | "\(.record) is \(.phase)")'
}

# await WHAT HINT COMMAND...: waits until COMMAND succeeds. If progress stalls, ends the script and suggests the command HINT.
await() { wait_until "$1" progress "${@:3}" || die "for details, run: $2"; }

# gone KIND NAME: the object does not exist.
gone() {
  local found
  found="$(kube get "$@" --ignore-not-found --output name)" && [ -z "$found" ]
}

# delete KIND NAME [OPTION...]: deletes the object if it exists, and waits until it is gone.
delete() {
  kube delete "$@" --ignore-not-found --wait=false >/dev/null
  await "the removal of $1 $2" "dev/kubectl -n $demo describe $1 $2" gone "$1" "$2"
}

# rolled_out KIND NAME: all pods of the Deployment or StatefulSet are up to date and ready.
rolled_out() {
  kube get "$@" --output json | jq -e '.spec.replicas as $wanted | .status.observedGeneration == .metadata.generation and
    (.status | [.replicas, .updatedReplicas, .readyReplicas] | all(. == $wanted))' >/dev/null
}

# manifest FILE: with the images' names for the cluster in use.
manifest() { sed "s|image: localhost/|image: ${IMAGES:-localhost}/|" "$1"; }

shop() { kube get mysqlcluster "$cluster" --output json; }

# is_true CONDITION: holds now, and not only for an earlier spec.
is_true() {
  shop | jq -e --arg type "$1" '.metadata.generation as $now | .status.conditions // [] |
    any(.type == $type and .status == "True" and .observedGeneration == $now)' >/dev/null
}

# healthy: every server responds, one is the primary, all others replicate from it, and a failover is possible.
healthy() {
  shop | jq -e --argjson count "$servers" '.status | .primary as $primary | .servers // [] |
    length == $count and all(.state == "Answering") and
    all(.address == $primary or (.role == "Replica" and .source == $primary))' >/dev/null &&
    is_true Ready && is_true FailoverReady
}

# quarantined ADDRESS: prints why this server is quarantined; fails if it is not.
quarantined() {
  shop | jq -re --arg address "$1" '.status.servers[] | select(.address == $address) | .problems // [] |
    map(select(startswith("quarantined"))) | first // empty'
}

# address_of POD: as the MysqlCluster names it.
address_of() { kube get pod "$1" --output json | jq -r '.status.podIP + ":3306"'; }

# pod_of ADDRESS: name of the pod that has this host:port.
pod_of() {
  kube get pods --selector app=shop --output json |
    jq -re --arg ip "${1%:*}" '.items[] | select(.status.podIP == $ip) | .metadata.name'
}

# signal SIGNAL POD: to the server in the pod, as a crash or a hang would hit it.
# shellcheck disable=SC2016  # expanded in the pod
signal() { kube exec "$2" -- sh -c 'kill "-$1" "$(pidof mysqld)"' signal "$1"; }

writers_path="/api/v1/namespaces/$demo/pods/writers:8080/proxy"
export writers_path
# What the writers saw until now, without the single rows.
history() { kubectl get --raw "$writers_path/history"; }
# post PATH TEXT: posts TEXT to the writers and prints their response.
post() { kubectl create --raw "$writers_path/$1" --filename - <<<"$2"; }

# noticed POD: the writers have left this pod's server for another.
noticed() { history | jq -e --arg pod "$1." '.gaps | last | .from // "" | startswith($pod)' >/dev/null; }

# keep NAME WHAT POD RECORD ADDRESS: saves the measurements of this change of the primary, from POD to ADDRESS, in
# NAME.json, and prints a summary.
keep() {
  mkdir -p "$results"
  jq -n --arg what "$2" --arg pod "$3" --arg new "$(pod_of "$5")" \
    --argjson record "$(kube get mysqlfailover "$4" --output json)" \
    --argjson history "$(history)" --argjson verdict "$(post check "$5")" \
    '{what: $what, pod: $pod, new: $new, record: $record.metadata.name, phase: $record.status.phase,
      timings: $record.status.timings, gap_ms: ($history.gaps | last | .gap_ms), changes: ($history.gaps | length),
      acknowledged: $verdict.acknowledged, lost: ($verdict.lost | length)}' >"$results/$1.json"
  jq -r '"  \(.new) is the primary; writes were unavailable for \(.gap_ms | round) ms; \(.lost) rows lost"' "$results/$1.json" >&2
}
