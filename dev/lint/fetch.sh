#!/bin/bash
# Installs a linter in a pinned version into the cache, and prints its folder.
#
# usage: dev/lint/fetch.sh actionlint|cargo-deny|javascript|python|revive
#   javascript   node_modules with ESLint and TypeScript
#   python       a folder for PYTHONPATH with Ruff and mypy
#   the others   bin/NAME
set -euo pipefail
cd "$(dirname "$0")"
# shellcheck source=dev/lib.sh
. ../lib.sh

actionlint_version=1.7.12
cargo_deny_version=0.19.0
revive_version=1.17.1
jobs="${BATON_JOBS:-$(nproc)}"

# install_conda PACKAGE=VERSION FOLDER: the programs need only the system's libraries, so dependencies are not installed.
install_conda() {
  micromamba create --yes --quiet --no-deps --root-prefix "$2/root" --prefix "$2/env" --override-channels -c conda-forge "$1"
  mkdir "$2/bin"
  cp "$2/env/bin/${1%=*}" "$2/bin/"
  rm -rf "$2/root" "$2/env"
  "$2/bin/${1%=*}" --version
}

# install_go PACKAGE@VERSION FOLDER
install_go() { CGO_ENABLED=0 GOBIN="$2/bin" go install -p "$jobs" -trimpath -ldflags '-s -w' "$1"; }

# install_crate CRATE@VERSION FOLDER: a debug build, because the program runs for only a second.
install_crate() { CARGO_PROFILE_DEV_DEBUG=0 cargo install --debug --locked --no-track --jobs "$jobs" --root "$2" "$1"; }

# install_python FOLDER: not a virtual environment, which would break when `artifact` renames the folder.
install_python() { python3 -m pip install --quiet --no-deps --only-binary :all: --target "$1" --requirement requirements.txt; }

# prefer_conda NAME VERSION COMMAND...: installs the conda-forge package if micromamba is available, and otherwise runs COMMAND.
prefer_conda() {
  local name=$1 version=$2
  shift 2
  if command -v micromamba >/dev/null; then
    artifact "$name" "$version" "downloading $name" install_conda "$name=$version"
  else
    artifact "$name" "$version" "building $name (about 1 min on 2 cores)" "$@"
  fi
}

case "${1:-}" in
  actionlint) prefer_conda actionlint "$actionlint_version" install_go "github.com/rhysd/actionlint/cmd/actionlint@v$actionlint_version" ;;
  cargo-deny) prefer_conda cargo-deny "$cargo_deny_version" install_crate "cargo-deny@$cargo_deny_version" ;;
  javascript) node_modules lint-javascript "downloading ESLint and TypeScript" ;;
  python)
    # mypy is compiled for one Python version.
    python="$(python3 -c 'import sys; print(sys.implementation.cache_tag)')"
    artifact lint-python "$python-$(hash_of requirements.txt)" "downloading Ruff and mypy" install_python
    ;;
  revive) artifact revive "$revive_version" "building revive (about 30 s)" install_go "github.com/mgechev/revive@v$revive_version" ;;
  *) die "usage: dev/lint/fetch.sh actionlint|cargo-deny|javascript|python|revive" ;;
esac
