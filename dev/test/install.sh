#!/bin/bash
# Installs the last commit outside the checkout in each way that docs/install.md describes. Prints a new folder with
# git/bin/baton (cargo install --git), package/bin/baton (cargo package) and baton.tgz (helm package).
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=dev/lib.sh
. dev/lib.sh

folder="$(mktemp -d)"
# The two builds share their dependencies. Debug builds use the same files and features as release builds.
export CARGO_TARGET_DIR="$BATON_ROOT/target/install"

install_from_git() {
  cd "$folder"
  cargo install --debug --locked --root git --git "file://$BATON_ROOT" baton
  cargo install --debug --locked --root git --git "file://$BATON_ROOT" baton-plugin
  PATH="$folder/git/bin" kubectl-baton --version
}

# The crates are not on a registry, so the unpacked packages stand in for it.
install_from_packages() {
  local package name patches=()
  rm -rf "$CARGO_TARGET_DIR/package"
  git clone --quiet . "$folder/clone"
  (cd "$folder/clone" && cargo package --workspace --no-verify)
  rm -rf "$folder/clone"
  mkdir "$folder/source"
  for package in "$CARGO_TARGET_DIR"/package/*.crate; do tar -xf "$package" -C "$folder/source"; done
  cd "$folder"
  for package in "$BATON_ROOT"/crates/*; do
    name=${package##*/}
    patches+=(--config "patch.crates-io.$name.path='$(echo "$folder/source/$name"-[0-9]*)'")
  done
  cargo install --debug --locked --root package "${patches[@]}" --path source/baton-[0-9]*
  rm -r source
}

package_chart() {
  "$(dev/kubernetes/build.sh helm)/helm" package charts/baton --destination "$folder"
  mv "$folder"/baton-*.tgz "$folder/baton.tgz"
}

step "cargo install --git" "$BATON_CACHE/logs/install-git.log" install_from_git
step "cargo package and cargo install" "$BATON_CACHE/logs/install-package.log" install_from_packages
step "helm package" "$BATON_CACHE/logs/install-chart.log" package_chart
printf '%s\n' "$folder"
