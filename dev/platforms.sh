#!/bin/bash
# Type-checks the plugin for macOS and Windows, and the workspace with its pure tests for macOS. Nothing is linked or run.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=dev/lib.sh
. dev/lib.sh

dev/tools.sh
toolchain="$(dev/conda/fetch.sh rustc)/env/bin"
export PATH="$toolchain:$PATH" CARGO_TARGET_DIR=target/platforms CARGO_INCREMENTAL=0

# A check needs no C library, so the build scripts that would need a C cross compiler are skipped.
export LIBSQLITE3_SYS_USE_PKG_CONFIG=1 SQLITE3_LIB_DIR=/nonexistent
libraries="$(cargo metadata --locked --format-version 1 |
  jq -r '.packages[] | select(.name | IN("ring", "zstd-sys", "libmimalloc-sys")) | .links')"

# check TARGET ARGUMENT...
check() {
  local library skipped=()
  for library in $libraries; do skipped+=(--config "target.$1.$library.rustc-link-lib=[]"); done
  cargo check --quiet --locked "${skipped[@]}" --target "$@"
  say "- $*: clean"
}

check x86_64-pc-windows-msvc --package baton-plugin
check aarch64-apple-darwin --workspace --features testing --lib --bins --profile test \
  --test={offline,failover,model,cluster,prediction,scenarios,simulation,stored}
