#!/bin/sh
# Runs the demo, the tests and the plugin's build with Docker. This script uses only POSIX tools, and needs no root.
#
# usage: dev/docker.sh demo | demo-web [PORT] | demo-down    the demo on kind
#        dev/docker.sh run COMMAND...                        a command for the demo's cluster, such as kubectl
#        dev/docker.sh test | make ARGUMENT...               make in the development container
#        dev/docker.sh plugin [OS-ARCH]                      builds dist/OS-ARCH/kubectl-baton
set -eu
cd "$(dirname "$0")/.."

name=baton-$(pwd -P | cksum | cut -d ' ' -f 1)
state=.run-kind
terminal=
[ ! -t 0 ] || [ ! -t 1 ] || terminal=--tty

# in_demo [OPTION...] IMAGE COMMAND...
in_demo() {
  [ -s "$state/kubeconfig" ] || { echo "error: the demo is not running; start it with: make demo" >&2; exit 1; }
  user=$(id -u):$(id -g)
  ! docker info --format '{{.SecurityOptions}}' | grep -q rootless || user=0:0
  docker run --rm --init --interactive $terminal --network kind --user "$user" --volume "$PWD:/src" --workdir /src \
    --env "KUBECONFIG=/src/$state/kubeconfig" --env "CONTEXT=kind-$name" --env BATON_INSTANCE=kind "$@"
}

demo() {
  dev/needs.sh docker-demo
  mkdir -p "$state/demo"
  echo "- building the images; the first build compiles Baton ..." >&2
  set -- --build-arg 'PROGRAMS=baton baton-writers' --build-arg 'CARGO_OPTIONS=--package=baton --package=baton-testing'
  docker build "$@" --load --tag localhost/baton:dev --tag localhost/baton-writers:dev .
  docker build "$@" --target programs --output "$state/demo/bin" .
  docker build --load --target demo --tag baton-demo-tools dev/docker
  kind get clusters | grep -qx "$name" || kind create cluster --name "$name" --kubeconfig "$state/host-kubeconfig" --wait 5m
  (umask 077 && kind get kubeconfig --name "$name" --internal >"$state/kubeconfig")
  kind load docker-image --name "$name" localhost/baton:dev localhost/baton-writers:dev
  # The pull of MySQL shows no progress.
  in_demo --env "BATON_STALL_SECONDS=${BATON_STALL_SECONDS:-900}" --env "BATON_DEMO_IMAGE=${BATON_DEMO_IMAGE:-mysql:${BATON_DEMO_MYSQL:-8.4.10}}" baton-demo-tools dev/demo/steps.sh
}

in_development() {
  docker build --load --target test --tag baton-development dev/docker
  docker run --rm --init --interactive $terminal --privileged --cgroupns=host --tmpfs /dev/shm:exec,size=6g --env CLUSTER=local \
    --volume "$PWD:/checkout:ro" --volume "$name-work:/src" --volume baton-cache:/root/.cache --workdir /src baton-development \
    /checkout/dev/docker/make.sh "$@"
}

# Some of the test servers exist only for x86-64.
gate() {
  dev/needs.sh docker-test
  if [ "$(uname -m)" = x86_64 ]; then
    in_development test
  else
    in_development test-fast
    echo "warning: this was only make test-fast; the rest of the gate needs an x86-64 processor, and has not run" >&2
  fi
}

plugin() {
  platform=${1:-$(uname -sm | tr '[:upper:] ' '[:lower:]-' | sed -E 's/^(mingw|msys).*-/windows-/; s/x86_64/amd64/; s/aarch64/arm64/')}
  program=kubectl-baton
  [ "${platform%-*}" != windows ] || program=$program.exe
  dev/needs.sh docker
  docker build --build-arg "PLATFORM=$platform" --build-arg "PROGRAMS=$program" --build-arg CARGO_OPTIONS=--package=baton-plugin \
    --target programs --output "dist/$platform" .
  echo "dist/$platform/$program"
}

action=${1:-}
[ "$#" = 0 ] || shift
case $action in
  demo) demo ;;
  demo-web)
    echo "Open http://localhost:${1:-3000} in a browser. Ctrl-C ends this command." >&2
    in_demo --publish "127.0.0.1:${1:-3000}:3000" baton-demo-tools \
      kubectl --namespace baton-demo port-forward --address 0.0.0.0 deployment/baton-demo 3000
    ;;
  demo-down) kind delete cluster --name "$name" --kubeconfig "$state/host-kubeconfig" && rm -rf "$state" ;;
  run) in_demo baton-demo-tools "$@" ;;
  test) gate ;;
  make) dev/needs.sh docker && in_development "$@" ;;
  plugin) plugin "$@" ;;
  *) sed -n '4,7s/^# //p' dev/docker.sh >&2 && exit 2 ;;
esac
