#!/usr/bin/env bash
# Checks that Prometheus accepts the alerts and the dashboards' queries, and that the alerts fire when expected
# (tests/alerts).
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=dev/lib.sh
. dev/lib.sh

# queries: those of all dashboards as one file of rules, each with what Grafana puts in for its variables.
queries() {
  jq -s '[.. | objects | .expr // empty | gsub("\\$__(rate_interval|range)"; "5m") | gsub("\\$cluster"; "prod/shop")]
    | to_entries | map({record: "query:\(.key)", expr: .value}) | {groups: [{name: "dashboards", rules: .}]}' "$@"
}

promtool="$(dev/debian/fetch.sh promtool)/promtool"
folder="$(mktemp -d)"
trap 'rm -r "$folder"' EXIT
queries charts/baton/files/dashboards/*.json >"$folder/dashboards.yaml"
"$promtool" check rules charts/baton/files/alerts*.yaml "$folder/dashboards.yaml"
"$promtool" test rules tests/alerts/*.yaml
