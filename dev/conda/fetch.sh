#!/bin/bash
# Makes a program that Debian does not have ready to be started as a plain process, once, and prints the folder with it: what
# is written for Consul, Argo CD and Flux must have been read by those, and MySQL is used in many versions. They come from
# conda-forge, by micromamba.
#
# usage: dev/conda/fetch.sh consul|argocd|flux|redis-server|cosign|crane|etcd|kube-apiserver|kubectl|mysqld-5.7|mysqld-8.0|mysqld-8.4
set -euo pipefail
cd "$(dirname "$0")"
# shellcheck source=dev/lib.sh
. ../lib.sh

case "${1:-}" in
  consul) package='consul=1.7.3' ;;
  argocd) package='argocd-cli=3.4.3' ;;
  flux) package='flux=2.8.8' ;;
  redis-server) package='redis-server=8.8.0' ;;
  cosign) package='cosign=3.0.4' ;;
  crane) package='crane=0.21.6' ;;
  etcd) package='etcd=3.4.16' ;;
  kube-apiserver) package='kubernetes-server=1.30.3' ;;
  kubectl) package='kubernetes-client=1.30.3' ;;
  mysqld-5.7) package='mysql=5.7.20' ;;
  mysqld-8.0) package='mysql-server=8.0.33' ;;
  mysqld-8.4) package='mysql-server=8.4.2' ;;
  *) die "usage: dev/conda/fetch.sh consul|argocd|flux|redis-server|cosign|crane|etcd|kube-apiserver|kubectl|mysqld-5.7|mysqld-8.0|mysqld-8.4" ;;
esac
name=$1
# Without the series.
program=${name%%-[0-9]*}

build() {
  command -v micromamba >/dev/null || { echo 'hint: this needs micromamba'; return 1; }
  micromamba create --yes --quiet --root-prefix "$1/root" --prefix "$1/env" --override-channels -c conda-forge "$package"
  rm -rf "$1/root"
  ln -s "env/bin/$program" "$1/$program"
  test -x "$1/$program"
}

artifact "$name" "${package#*=}" "making $name ready" build
