#!/usr/bin/env bash
# Whether the bundle for the Operator Lifecycle Manager, the dashboards for Grafana and the chart's objects for the Prometheus
# Operator are right by the rules that those have in their own code. krew itself installs the plugin in tests/operator/krew.rs.
set -euo pipefail
cd "$(dirname "$0")/.."
check="$(dev/packages/build.sh)/check"
helm="$(dev/kubernetes/build.sh helm)/helm"

# monitoring TEMPLATE SETTING OPTIONS: what the chart makes of metrics.SETTING when it is just enabled, and with all its options.
# Helm fails when that is nothing.
monitoring() {
  local options
  for options in '{}' "$3"; do
    "$helm" template baton charts/baton --show-only "templates/$1.yaml" \
      --set-json "metrics.$2=$options" --set "metrics.$2.enabled=true" | "$check" monitoring /dev/stdin
  done
}

"$check" bundle manifests/olm
"$check" dashboard charts/baton/files/dashboards/*.json
monitoring servicemonitor serviceMonitor '{"interval": "500ms", "labels": {"release": "prometheus"}}'
monitoring podmonitor podMonitor '{"interval": "500ms", "labels": {"release": "prometheus"}}'
monitoring prometheusrule rules '{"selectorLabels": {"release": "prometheus"}, "labels": {"team": "databases"},
  "runbooks": "https://example.org/baton", "disabled": ["BatonRestarts"]}'
