#!/bin/bash
# Builds images that are not built yet and gives them to the cluster in use; one that
# is loaded already is not loaded again.
#
# usage: dev/images/load.sh NAME...   names: see build.sh
#        dev/images/load.sh --worker WORKER   gives a new worker the images that the cluster has
#   IMAGES   with CONTEXT: registry and path that the images are pushed to and pulled from
set -euo pipefail
# shellcheck source=dev/kubernetes/cluster.sh
. "$(dirname "$0")/../kubernetes/cluster.sh"

images="$BATON_ROOT/dev/images"

# import NAME ARCHIVE: into the current node.
import() {
  local name=$1 archive=$2 loaded="$node_state/images/$1" ctr
  [ "$(cat "$loaded" 2>/dev/null)" != "$archive" ] || return 0
  ctr="$("$kube/build.sh" containerd)/usr/bin/ctr"
  step "loading image $name${worker:+ into $worker}" "$node_logs/load-$name.log" \
    inside "$ctr" -a "$node_pids/containerd.sock" -n k8s.io images import "$archive"
  mkdir -p "$node_state/images"
  printf '%s\n' "$archive" >"$loaded"
}

# load_local NAME ARCHIVE: into every node that is on. The others get the image when they start.
load_local() {
  local name
  [ -n "$(holder)" ] || die "no local cluster here; start it with dev/kubernetes/up.sh"
  import "$@"
  for name in $(workers); do (use_worker "$name"; [ -z "$(worker_holder)" ] || import "$@"); done
}

# push ARCHIVE: to the registry. `skopeo login` beforehand, where it asks for one.
push() {
  local image
  command -v skopeo >/dev/null || die "skopeo is missing, which pushes images: apt-get install skopeo"
  for image in $(tar -xOf "$1" manifest.json | jq -r '.[0].RepoTags[]'); do
    step "pushing $image" "$BATON_CACHE/logs/push.log" skopeo copy "docker-archive:$1" "docker://$image"
  done
}

if [ "${1:-}" = --worker ]; then
  use_worker "$2"
  for loaded in "$state"/images/*; do import "${loaded##*/}" "$(cat "$loaded")"; done
  exit
fi
target="$("$kube/which.sh")"
[ "$target" != context ] || [ -n "${IMAGES:-}" ] ||
  die "a cluster of your own needs images from a registry that it can reach: IMAGES=registry.example/path"
for name in "$@"; do
  archive="$("$images/build.sh" "$name")"
  case $target in
    local) load_local "$name" "$archive" ;;
    context) push "$archive" ;;
  esac
done
