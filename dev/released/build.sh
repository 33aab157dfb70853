#!/bin/bash
# Builds the released commit and prints a folder with its program, `baton`, and its chart, `chart/`. Needs the Git history.
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=dev/lib.sh
. dev/lib.sh

commit=6b150e1

# build FOLDER: uses this checkout's compiled dependencies. Cargo selects their features as for tests only if it builds one.
build() {
  git archive --prefix=source/ "$commit" | tar -x -C "$1"
  # Under its own name, the program would replace that of the checkout.
  sed -i '/^\[\[bin\]\]/{n;s/"baton"/"released"/}' "$1/source/Cargo.toml"
  cargo build --locked --manifest-path "$1/source/Cargo.toml" --target-dir target --bin released --test architecture
  cp target/debug/released "$1/baton"
  mv "$1/source/charts/baton" "$1/chart"
  rm -r "$1/source"
}

artifact released "$commit" "building the released commit $commit" build
