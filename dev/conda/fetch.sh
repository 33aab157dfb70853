#!/bin/bash
# Installs a pinned program from conda-forge into the cache with micromamba, and prints a folder that contains it.
# The other programs of its packages are in env/bin below that folder. Concurrent calls are safe.
#
# usage: dev/conda/fetch.sh NAME     NAME is one of the cases below
set -euo pipefail
cd "$(dirname "$0")"
# shellcheck source=dev/lib.sh
. ../lib.sh

name=${1:-}
# The name without its release series.
program=${name%%-[0-9]*}
case $name in
  age) packages=('age=1.3.1' 'zstd=1.5.7') ;;
  argocd) packages=('argocd-cli=3.4.3') ;;
  cargo-nextest) packages=('cargo-nextest=0.9.132') ;;
  consul) packages=('consul=1.7.3') ;;
  coredns) packages=('coredns=1.8.4') ;;
  cosign) packages=('cosign=3.0.4') ;;
  crane) packages=('crane=0.21.6') ;;
  etcd) packages=('etcd=3.4.16') ;;
  flux) packages=('flux=2.8.8') ;;
  helm) packages=('kubernetes-helm=4.2.0') ;;
  kubernetes-1.30) packages=('kubernetes-server=1.30.3' 'kubernetes-client=1.30.3') program=kubectl ;;
  kubernetes-1.34) packages=('kubernetes-server=1.34.3' 'kubernetes-node=1.34.3' 'kubernetes-client=1.34.3') program=kubectl ;;
  mysql-8.0) packages=('mysql-client=8.0.33') ;;
  mysql-8.4 | mysqldump) packages=('mysql-client=8.4.2') ;;
  mysqld-5.7) packages=('mysql=5.7.20') ;;
  mysqld-8.0) packages=('mysql-server=8.0.33') ;;
  mysqld-8.4) packages=('mysql-server=8.4.2') ;;
  redis-server) packages=('redis-server=8.8.0') ;;
  runc) packages=('runc=1.4.1') ;;
  rustc) packages=({rust,rust-std-aarch64-apple-darwin,rust-std-x86_64-pc-windows-msvc}'=1.96.0') ;;
  weed) packages=('seaweedfs=4.18') ;;
  *) die "unknown program '$name'; see the list in dev/conda/fetch.sh" ;;
esac
version=${packages[0]#*=}
destination="$BATON_CACHE/$name/$version"

# create FOLDER: all calls share one root prefix, so that the channel's index is downloaded and parsed once.
create() {
  local root="$BATON_CACHE/micromamba"
  # micromamba does not create it if the user has configured another package cache.
  mkdir -p "$root"
  micromamba create --yes --root-prefix "$root" --prefix "$1/env" --relocate-prefix "$destination/env" \
    --override-channels -c conda-forge "${packages[@]}"
  find "$root" -mindepth 2 -maxdepth 2 -path "$root/pkgs/*" -not -name cache -exec rm -rf {} +
}

build() {
  locked micromamba create "$1"
  ln -s "env/bin/$program" "$1/$program"
  test -x "$1/$program"
}

[ -d "$destination" ] || command -v micromamba >/dev/null ||
  die "cannot fetch $name without micromamba; install it from https://mamba.readthedocs.io"
artifact "$name" "$version" "fetching ${packages[0]/=/ } from conda-forge" build
