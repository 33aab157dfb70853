#!/usr/bin/env bash
# Writes what the chart makes: manifests/baton*.yaml with its defaults and each preset, for use without Helm, and with
# each tests/chart/NAME.values.yaml the file beside it, so that a change of the chart is seen.
#
# usage: dev/manifests.sh [--check]     --check: writes nothing, fails when a file is not current
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=dev/lib.sh
. dev/lib.sh
helm="$(dev/kubernetes/build.sh helm)/helm"

# render ARGUMENTS...: the chart in the namespace baton. Helm's marks mean nothing to kubectl.
render() {
  "$helm" template baton charts/baton --namespace baton "$@" |
    sed -e '/^ *helm.sh\/chart:/d' -e '/^# Source:/d' -e 's/managed-by: Helm$/managed-by: kubectl/'
}

# plain [PRESET]: in a namespace of its own. The request to keep resources means nothing to kubectl either.
plain() {
  cat <<HEADER
# Generated from charts/baton by dev/manifests.sh: kubectl apply --server-side -f manifests/baton${1:+-$1}.yaml
apiVersion: v1
kind: Namespace
metadata:
  name: baton
  labels:
    pod-security.kubernetes.io/enforce: restricted
HEADER
  render --set crds.keep=false --set "preset=${1:-}"
}

# trim: removes the empty lines at the end of each YAML document. Helm versions differ in those.
trim() { awk '/^$/ { empty = empty "\n"; next } { printf "%s%s\n", ($0 == "---" ? "" : empty), $0; empty = "" }'; }

# keep FILE COMMAND...: writes the output of COMMAND to FILE, or with --check compares them.
keep() {
  local file=$1
  shift
  if [ -n "$check" ]; then
    diff -u <(trim <"$file") <("$@" | trim) || die "$file is not current: run dev/manifests.sh"
  else
    "$@" | trim >"$file"
  fi
}

# alerts ESSENTIAL: the chart's PrometheusRule, as Prometheus reads it.
alerts() {
  local rules
  rules="$(mktemp)"
  render --set "metrics.rules.enabled=true,metrics.rules.essential=$1" --show-only templates/prometheusrule.yaml |
    sed -n '/^spec:$/,$ s/^  //p' >"$rules"
  "$(dev/debian/fetch.sh promtool)/promtool" check rules "$rules" >&2
  rm "$rules"
}

# openshift: checks that the operator's pods have no fixed IDs on OpenShift, unless the user has set one, and that the
# operator may write endpoints there.
openshift() {
  local ids
  ids="$(render --api-versions security.openshift.io/v1 --set podSecurityContext.fsGroup=7 \
    --show-only templates/deployment.yaml | grep -Eo '(runAsUser|runAsGroup|fsGroup): .*')"
  [ "$ids" = 'fsGroup: 7' ] || die "expected only fsGroup: 7 on OpenShift, but the chart sets $ids"
  [[ "$(render --api-versions security.openshift.io/v1)" == *'resources: [endpointslices/restricted]'* ]] ||
    die "the chart does not grant endpointslices/restricted on OpenShift"
}

# preset_equals PRESET VALUES
preset_equals() {
  local expected
  expected="$(render --set "crds.install=false,$2")"
  [ "$(render --set "crds.install=false,preset=$1")" = "$expected" ] || die "preset=$1 differs from $2"
}

case "${1:-}" in
  '') check= ;;
  --check) check=1 ;;
  *) die "usage: dev/manifests.sh [--check]" ;;
esac
"$helm" lint --strict --quiet charts/baton >&2
keep manifests/baton.yaml plain
for preset in existing instances; do keep "manifests/baton-$preset.yaml" plain "$preset"; done
for values in tests/chart/*.values.yaml; do
  "$helm" lint --strict --quiet --values "$values" charts/baton >&2
  # The definitions are generated, and in manifests/baton.yaml.
  keep "${values%.values.yaml}.yaml" render --values "$values" --set crds.install=false
done
openshift
preset_equals existing 'jobs.enabled=true,jobs.waiting=2,jobs.namespaces={baton,default},fleets.enabled=true'
preset_equals 'existing,jobs.waiting=0,namespaces={shop}' 'jobs.enabled=true,namespaces={shop},fleets.enabled=true'
preset_equals instances instances.enabled=true,backups.enabled=true,proxy.enabled=true,users.enabled=true
alerts false
alerts true
