#!/bin/bash
# Runs make inside the development container.
set -euo pipefail

# A kubelet's files cannot be in a folder that is shared with the host.
rsync -rlpc --delete --exclude /target --exclude '/.run*' /checkout/ /src/
# A container does not see the loop devices that are added after its start: https://github.com/moby/moby/issues/27886
for number in {0..255}; do [ -e "/dev/loop$number" ] || mknod "/dev/loop$number" b 7 "$number"; done
exec make -C /src "$@"
