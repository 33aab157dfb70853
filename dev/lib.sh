#!/bin/bash
# Shared by every script in dev/: where things are kept, how long work is
# announced, and how an artifact is made once although two checkouts ask for it
# at the same moment. Meant to be sourced; it changes nothing by itself.
#
# Standard output belongs to results (a folder, a context name); everything a
# person reads goes to standard error.
set -euo pipefail
shopt -s inherit_errexit

BATON_ROOT="$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd -P)"
# What is expensive to make, shared by all checkouts of this user.
BATON_CACHE="${BATON_CACHE:-${XDG_CACHE_HOME:-${HOME:-/root}/.cache}/baton}"
# A checkout may have several clusters at once: BATON_INSTANCE tells them apart, so that tests
# do not end the demo.
BATON_INSTANCE="${BATON_INSTANCE:-}"
# What belongs to the running cluster of this checkout.
BATON_RUN="$BATON_ROOT/.run${BATON_INSTANCE:+-$BATON_INSTANCE}"
# Unique for this checkout and instance: names its network namespace and its cgroups.
BATON_NAME="baton-$(printf %s "$BATON_ROOT${BATON_INSTANCE:+ $BATON_INSTANCE}" | sha256sum | cut -c1-6)"
# Sockets: a unix socket's path has at most 107 bytes, a checkout's may be longer.
BATON_SOCKETS="/run/$BATON_NAME"
export BATON_ROOT BATON_CACHE BATON_INSTANCE BATON_RUN BATON_NAME BATON_SOCKETS

# say TEXT...: one line for the person who waits.
say() { printf '%s\n' "$*" >&2; }

# die TEXT...: says why and ends the script.
die() { say "error: $*"; exit 1; }

# seconds_since START_MS: elapsed seconds with one digit.
seconds_since() {
  local elapsed=$(( $(now_ms) - $1 ))
  printf '%d.%d' $((elapsed / 1000)) $((elapsed % 1000 / 100))
}
now_ms() { date +%s%3N; }

# step WHAT LOG COMMAND...: runs COMMAND with its output in LOG, and reports its start, progress and duration. A failure
# prints the end of LOG and ends the script. WHAT may end with an estimate in parentheses. Every line names the step,
# because steps may run concurrently. Do not call it in a condition: bash would ignore errors inside a function COMMAND.
step() {
  local what=$1 log=$2 start status ticker
  shift 2
  mkdir -p "$(dirname "$log")"
  say "- $what ..."
  what=${what% (*}
  start=$(now_ms)
  : >"$log"
  tick "$what" "$start" "$log" >/dev/null &
  ticker=$!
  set +e
  (set -e; "$@") >"$log" 2>&1
  status=$?
  set -e
  kill "$ticker" 2>/dev/null || true
  wait "$ticker" 2>/dev/null || true
  if [ "$status" -ne 0 ]; then
    say "error: $what failed after $(seconds_since "$start") s; the end of $log:"
    tail -n 25 "$log" | sed 's/^/    /' >&2
    exit "$status"
  fi
  say "  $what: done in $(seconds_since "$start") s"
}

# tick WHAT START_MS LOG: prints the elapsed time and the last line of LOG every 30 s. Uses `read` instead of `sleep`,
# because a child process would outlive it.
tick() {
  local what=$1 start=$2 log=$3 never
  exec {never}<> <(:)
  while ! read -rt 30 -u "$never" && kill -0 "$$" 2>/dev/null; do
    say "  $what ($(seconds_since "$start") s): $(tail -n 1 "$log" | tr -d '\r' | sed 's/^ *//' | cut -c1-100)"
  done
}

# locked NAME COMMAND...: runs COMMAND in a subshell that holds the lock NAME, which all checkouts share.
locked() (
  mkdir -p "$BATON_CACHE/locks"
  exec {lock_fd}>"$BATON_CACHE/locks/$1"
  if ! flock -n "$lock_fd"; then
    say "- waiting for another script that works on $1 ..."
    # Long enough for a source build of Kubernetes on a busy machine.
    flock -w 7200 "$lock_fd" || die "$BATON_CACHE/locks/$1 is still locked after two hours"
  fi
  "${@:2}"
)

# apt_download PACKAGE...: downloads Debian packages into the current folder; updates the package lists if that fails.
apt_download() {
  local download=(apt-get -o APT::Sandbox::User=root download "$@")
  locked apt "${download[@]}" || { locked apt apt-get update && locked apt "${download[@]}"; }
}

# hash_of PATH...: 16 hex digits over names and contents; folders are walked.
# Paths are relative to the current folder so that checkouts agree.
hash_of() {
  find "$@" -type f -print0 | LC_ALL=C sort -z | xargs -0 sha256sum | sha256sum | cut -c1-16
}

# artifact NAME KEY WHAT COMMAND...: prints the folder $BATON_CACHE/NAME/KEY. If it is missing, runs COMMAND with an
# empty folder as an additional argument, then renames that folder into place, so a partial result is never visible.
artifact() {
  local name=$1 folder="$BATON_CACHE/$1/$2" what=$3
  shift 3
  [ -d "$folder" ] || locked "$name" make_artifact "$folder" "$name" "$what" "$@"
  touch "$folder" # prune.sh removes folders by their last use
  printf '%s\n' "$folder"
}

# make_artifact FOLDER NAME WHAT COMMAND...: the part of `artifact` under the lock.
make_artifact() {
  local folder=$1 name=$2 what=$3 work status attempt
  shift 3
  [ ! -d "$folder" ] || return 0
  mkdir -p "$BATON_CACHE/$name" "$BATON_CACHE/tmp"
  # A download may be interrupted, and Go's tools do not retry.
  for attempt in 1 2 3; do
    [ "$attempt" = 1 ] || { say "- retrying in 10 s"; sleep 10; }
    work="$(mktemp -d "$BATON_CACHE/tmp/$name.XXXXXX")"
    chmod 755 "$work"
    set +e
    (set -e; step "$what" "$BATON_CACHE/logs/$name.log" "$@" "$work")
    status=$?
    set -e
    [ "$status" -ne 0 ] || { mv -T "$work" "$folder"; return; }
    rm -rf "$work"
  done
  exit "$status"
}

# node_modules NAME WHAT: prints a folder whose node_modules are those that package-lock.json in the current folder pins.
node_modules() { artifact "$1" "$(hash_of package.json package-lock.json)" "$2" install_modules; }
install_modules() {
  cp package.json package-lock.json "$1/"
  (cd "$1" && npm ci --no-audit --no-fund --ignore-scripts)
}
