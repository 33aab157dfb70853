#!/usr/bin/env bash
# Packages `kubectl baton` for krew, kubectl's package manager, and prints the plugin manifest for a krew index.
#
# usage: dev/krew.sh URL FOLDER [OS-ARCH=PROGRAM...] >baton.yaml
#   URL       base URL from which users will download the archives
#   FOLDER    destination of the archives, kubectl-baton-OS-ARCH.tar.gz, which you then upload
#   OS-ARCH   a platform as Go names it, for example linux-amd64; default: a static build for this machine
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=dev/lib.sh
. dev/lib.sh
[ "$#" -ge 2 ] || die "usage: dev/krew.sh URL FOLDER [OS-ARCH=PROGRAM...] >baton.yaml"
url=${1%/} folder=$2
shift 2
if [ "$#" = 0 ]; then
  programs="$(dev/build-static.sh --package baton-plugin)"
  set -- "linux-$(uname -m | sed -e s/x86_64/amd64/ -e s/aarch64/arm64/)=$programs/kubectl-baton"
fi
version="$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml | head -n 1)"

# platform OS-ARCH PROGRAM: writes a reproducible archive and prints its entry in the manifest.
platform() {
  local name="kubectl-baton-$1.tar.gz" program=kubectl-baton work
  [[ $1 != windows-* ]] || program+=.exe
  work="$(mktemp -d)"
  install -m 755 "$2" "$work/$program"
  install -m 644 LICENSE "$work/LICENSE"
  tar --create --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner --directory "$work" LICENSE "$program" |
    gzip --no-name >"$folder/$name"
  rm -r "$work"
  cat <<PLATFORM
    - selector:
        matchLabels:
          os: ${1%%-*}
          arch: ${1#*-}
      uri: $url/$name
      sha256: $(sha256sum "$folder/$name" | cut -d ' ' -f 1)
      bin: $program
PLATFORM
}

cat <<MANIFEST
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: baton
spec:
  version: v$version
  shortDescription: Inspect and switch over MySQL clusters
  description: |
    Shows the MySQL replication clusters that the operator Baton keeps available, explains what it would do and why,
    runs switchovers, forces failovers, pauses automation and collects logs.
  caveats: |
    The operator and its custom resources must be installed in the cluster.
    For completion, link kubectl-baton as kubectl_complete-baton in a directory of PATH.
  platforms:
MANIFEST
for pair in "$@"; do
  [[ $pair == [a-z]*-[a-z0-9]*=* ]] || die "$pair: expected OS-ARCH=PROGRAM"
  platform "${pair%%=*}" "${pair#*=}"
done
