#!/bin/bash
# Stands in for rustdoc, and writes JSON for the library without its features. See tests/released/README.md.
#
# RUSTC_BOOTSTRAP is set only here, because in Cargo's environment it would rebuild the dependencies.
set -euo pipefail

arguments=()
while [ $# -gt 0 ]; do
  if [ "$1" = --cfg ] && [[ $2 == feature=* ]]; then
    shift 2
  else
    arguments+=("$1")
    shift
  fi
done
RUSTC_BOOTSTRAP=1 exec rustdoc "${arguments[@]}" -Z unstable-options --output-format json
