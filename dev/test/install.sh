#!/bin/bash
# Installs the last commit outside the checkout in each way that docs/install.md describes. Prints a new folder with
# git/bin/baton (cargo install --git), package/bin/baton (cargo package) and baton.tgz (helm package).
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=dev/lib.sh
. dev/lib.sh

folder="$(mktemp -d)"
# The two builds share their dependencies. Optimization would only make them slower.
export CARGO_TARGET_DIR="$BATON_ROOT/target/install" CARGO_PROFILE_RELEASE_OPT_LEVEL=0
commit="$(git rev-parse HEAD)"

# check_version PROGRAM: the program must start without anything in PATH, and name the commit.
check_version() {
  local printed
  printed="$(PATH="${1%/*}" "$1" --version)"
  [[ $printed == *" (${commit:0:12})" ]] || die "$1 --version does not name the commit $commit: $printed"
}

# Cargo does not notice that a Git URL or a package has new content, and would install the programs of an earlier commit.
forget_earlier_build() {
  rm -rf "$CARGO_TARGET_DIR"/release/.fingerprint/baton-*
}

install_from_git() {
  forget_earlier_build
  cd "$folder"
  cargo install --locked --root git --git "file://$BATON_ROOT" baton
  cargo install --locked --root git --git "file://$BATON_ROOT" baton-plugin
  check_version "$folder/git/bin/baton"
  check_version "$folder/git/bin/kubectl-baton"
}

# The crates are not on a registry, so the unpacked packages stand in for it.
install_from_packages() {
  local package name patches=()
  forget_earlier_build
  rm -rf "$CARGO_TARGET_DIR/package"
  git clone --quiet . "$folder/clone"
  (cd "$folder/clone" && cargo package --workspace --exclude baton-bench --no-verify)
  rm -rf "$folder/clone"
  mkdir "$folder/source"
  for package in "$CARGO_TARGET_DIR"/package/*.crate; do tar -xf "$package" -C "$folder/source"; done
  cd "$folder"
  for package in "$BATON_ROOT"/crates/*; do
    name=${package##*/}
    [ "$name" != baton-bench ] || continue
    patches+=(--config "patch.crates-io.$name.path='$(echo "$folder/source/$name"-[0-9]*)'")
  done
  cargo install --locked --root package "${patches[@]}" --path source/baton-[0-9]*
  rm -r source
  check_version "$folder/package/bin/baton"
}

package_chart() {
  "$(dev/kubernetes/build.sh helm)/helm" package charts/baton --destination "$folder"
  mv "$folder"/baton-*.tgz "$folder/baton.tgz"
}

step "cargo install --git" "$BATON_CACHE/logs/install-git.log" install_from_git
step "cargo package and cargo install" "$BATON_CACHE/logs/install-package.log" install_from_packages
step "helm package" "$BATON_CACHE/logs/install-chart.log" package_chart
printf '%s\n' "$folder"
