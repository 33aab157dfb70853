#!/bin/bash
# Runs a command of this machine as root in the folder of a claim's volume, whether or not a pod uses it. Tests use this
# to fill, corrupt or wipe a volume. VOLUME_IMAGE is set to the path of the volume's image file.
#
# usage: dev/kubernetes/volume.sh NAMESPACE CLAIM COMMAND...
set -euo pipefail
# shellcheck source=dev/kubernetes/cluster.sh
. "$(dirname "$0")/cluster.sh"

[ "$#" -ge 3 ] || die "usage: dev/kubernetes/volume.sh NAMESPACE CLAIM COMMAND..."
[ -n "$(holder)" ] || die "the local cluster is not running; start it with dev/kubernetes/up.sh"
name="$(api "/api/v1/namespaces/$1/persistentvolumeclaims/$2" | jq -re .spec.volumeName)" ||
  die "the claim $1/$2 does not exist or is not bound"
inside mountpoint -q "$volumes/$name" || die "the volume $name of $1/$2 is not mounted; see $logs/provisioner.log"
inside env --chdir="$volumes/$name" VOLUME_IMAGE="$volumes/$name.img" "${@:3}"
