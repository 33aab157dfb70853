#!/bin/bash
# Builds a statically linked release for this machine's architecture, and prints the folder with the programs.
# Installs the Rust target and musl's C compiler if they are missing; the compiler needs root and apt-get.
#
# usage: dev/build-static.sh [CARGO ARGUMENTS...]   for example: --features testing --bin baton-writers
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=dev/lib.sh
. dev/lib.sh

[ "$(uname -s)" = Linux ] || die "the static build needs Linux; on other systems, use the Dockerfile"
target="$(uname -m)-unknown-linux-musl"

install_musl() {
  mkdir -p "$BATON_CACHE/locks"
  exec {lock_fd}>"$BATON_CACHE/locks/apt"
  flock --wait 900 "$lock_fd"
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends musl-tools binutils
}

# ring and zstd contain C code, which must be compiled against musl.
if ! { command -v musl-gcc && command -v readelf; } >/dev/null; then
  if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
    die "musl-gcc or readelf is missing; on Debian or Ubuntu, run: sudo apt-get install musl-tools binutils"
  fi
  step "installing musl-tools" "$BATON_CACHE/logs/musl-tools.log" install_musl
fi
if [ ! -d "$(rustc --print target-libdir --target "$target")" ]; then
  step "installing the Rust target $target" "$BATON_CACHE/logs/rust-target.log" rustup target add "$target"
fi

# Cargo reports where it put each program, wherever the target directory is configured to be.
programs="$(cargo build --release --locked --target "$target" --message-format json-render-diagnostics "$@" |
  sed -n 's/.*"executable":"\([^"]*\)".*/\1/p')"
[ -n "$programs" ] || die "cargo built no program; check the arguments: $*"
while IFS= read -r program; do
  headers="$(LC_ALL=C readelf --program-headers --dynamic "$program")"
  ! grep -Eq 'INTERP|\(NEEDED\)' <<<"$headers" || die "$program is dynamically linked; check RUSTFLAGS for -crt-static"
done <<<"$programs"
dirname "${programs%%$'\n'*}"
