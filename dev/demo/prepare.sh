#!/bin/bash
# Starts the cluster and loads the images of the demo. Everything that does not need Baton's programs is done while they
# compile.
set -euo pipefail
# shellcheck source=dev/demo/lib.sh
. "$(dirname "$0")/lib.sh"

dev="$BATON_ROOT/dev"

case $series in
  8.0 | 8.4) image="mysql-$series" ;;
  9.7) image=mysql ;;
  *) die "there is no image of MySQL $series; set BATON_DEMO_MYSQL to 8.0, 8.4 or 9.7" ;;
esac
for program in "${BATON_BINARY:-}" "${BATON_WRITERS_BINARY:-}"; do
  [ -z "$program" ] || [ -x "$program" ] || die "$program is not an executable file; check BATON_BINARY and BATON_WRITERS_BINARY"
done
[ -z "${CONTEXT:-}" ] || [ -n "${IMAGES:-}" ] ||
  die "CONTEXT needs a registry that the cluster can pull from; set IMAGES=registry.example/path"

# The build gets its own process group, so that a failure or Ctrl-C here can stop all of it.
setsid "$dev/demo/build.sh" "$results/bin" </dev/null &
build=$!
trap 'kill -- "-$build" 2>/dev/null || true' EXIT

"$dev/tools.sh"
"$dev/kubernetes/start.sh"
"$dev/images/load.sh" "$image"
wait "$build" || die "the build of Baton failed; see $BATON_RUN/demo/build.log"
trap - EXIT
with_programs "$dev/images/load.sh" baton writers
