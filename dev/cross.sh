#!/bin/bash
# Builds an optimized program for any platform on Linux, and prints the folder with it. Programs for Linux are static. Needs rustup and pip.
# Zig compiles the C code of ring, zstd and mimalloc, and links.
#
# usage: dev/cross.sh OS-ARCH [CARGO ARGUMENTS...]   for example: darwin-arm64 --package baton-plugin
#        dev/cross.sh OS-ARCH test [ARGUMENTS...]    runs `cargo test`; another architecture needs qemu-user-static
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=dev/lib.sh
. dev/lib.sh

case ${1:-} in
  linux-amd64) target=x86_64-unknown-linux-musl ;;
  linux-arm64) target=aarch64-unknown-linux-musl ;;
  darwin-amd64) target=x86_64-apple-darwin ;;
  darwin-arm64) target=aarch64-apple-darwin ;;
  windows-amd64) target=x86_64-pc-windows-gnu ;;
  *) die "unknown platform '${1:-}'; use linux-amd64, linux-arm64, darwin-amd64, darwin-arm64 or windows-amd64" ;;
esac
shift

zig=0.15.2 zigbuild=0.24.1
tools="$(artifact zig "$zig-$zigbuild" "fetching Zig" python3 -m pip install "ziglang==$zig" "cargo-zigbuild==$zigbuild" --target)"
export PATH="$tools/bin:$PATH" PYTHONPATH="$tools"
if [ ! -d "$(rustc --print target-libdir --target "$target")" ]; then
  step "installing the Rust target $target" "$BATON_CACHE/logs/rust-target.log" rustup target add "$target"
fi

# describe_framework FOLDER NAME CRATE: lists the symbols of a macOS framework for the linker, from the crate that binds it.
describe_framework() {
  local source symbols
  source="$(cargo metadata --locked --format-version 1 --filter-platform "$target" | grep -o "/[^\"]*/$3-[0-9][^/\"]*/src" | sed -n 1p)"
  symbols="$(grep -rhoP 'pub (fn|static( mut)?) \K\w+' "$source" | sort -u | sed 's/^/_/' | paste -sd ,)"
  mkdir "$1/$2.framework"
  cat >"$1/$2.framework/$2.tbd" <<TBD
--- !tapi-tbd
tbd-version: 4
targets: [x86_64-macos, arm64-macos]
install-name: /System/Library/Frameworks/$2.framework/Versions/A/$2
exports:
  - targets: [x86_64-macos, arm64-macos]
    symbols: [$symbols]
...
TBD
}

# The plugin reads the trusted CAs through these frameworks. Apple's SDK may be used only on a Mac.
describe_frameworks() {
  describe_framework "$1" CoreFoundation core-foundation-sys
  describe_framework "$1" Security security-framework-sys
}
if [[ $target == *darwin ]]; then
  frameworks="$(artifact frameworks "$(hash_of Cargo.lock)" "describing the frameworks of macOS" describe_frameworks)"
  export RUSTFLAGS="${RUSTFLAGS:-} -L framework=$frameworks"
fi

[ "${1:-}" != test ] || exec cargo-zigbuild test --locked --target "$target" "${@:2}"

# Cargo reports where it put each program, wherever the target directory is configured to be.
programs="$(cargo zigbuild --release --locked --target "$target" --message-format json-render-diagnostics "$@" |
  sed -n 's/.*"executable":"\([^"]*\)".*/\1/p')"
[ -n "$programs" ] || die "cargo built no program; check the arguments: $*"
[[ $target != *linux* ]] || while IFS= read -r program; do
  headers="$(LC_ALL=C readelf --program-headers --dynamic "$program")"
  ! grep -Eq 'INTERP|\(NEEDED\)' <<<"$headers" || die "$program is dynamically linked; check RUSTFLAGS for -crt-static"
done <<<"$programs"
dirname "${programs%%$'\n'*}"
