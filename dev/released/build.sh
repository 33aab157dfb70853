#!/bin/bash
# Builds a released commit and prints a folder with its program, `baton`, and its chart, `chart/`. Needs the Git history.
#
# usage: dev/released/build.sh [COMMIT]   default: 6b150e1, the first release
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=dev/lib.sh
. dev/lib.sh

commit=${1:-6b150e1}

# build FOLDER: uses this checkout's compiled dependencies. Cargo selects their features as for tests only if it builds a
# test or a benchmark, so the smallest one is built too.
build() {
  local smallest=(--bench input)
  [ "$commit" != 6b150e1 ] || smallest=(--test architecture)
  git archive --prefix=source/ "$commit" | tar -x -C "$1"
  # Under its own name, the program would replace that of the checkout.
  sed -i '/^\[\[bin\]\]/{n;s/"baton"/"released"/}' "$1/source/Cargo.toml"
  CARGO_INCREMENTAL=0 cargo build --locked --manifest-path "$1/source/Cargo.toml" --target-dir target --bin released "${smallest[@]}"
  cp target/debug/released "$1/baton"
  mv "$1/source/charts/baton" "$1/chart"
  rm -r "$1/source"
}

artifact released "$commit" "building the released commit $commit" build
