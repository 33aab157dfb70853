#!/usr/bin/env bash
# Runs tests/alerts against the alerts and the dashboards' queries, with and without a Prometheus that overwrites the
# label `cluster`.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=dev/lib.sh
. dev/lib.sh

# queries: those of all dashboards as one file of rules, each with what Grafana puts in for its variables. They record
# the series `panel`.
queries() {
  jq -s '[.[] | .uid as $dashboard | .panels[] | . as $panel | .targets[] | {
      record: "panel",
      labels: {dashboard: $dashboard, title: $panel.title, query: "\($panel.id)\(.refId)"},
      expr: .expr | gsub("\\$__(rate_interval|range)"; "5m") | gsub("\\$cluster"; "prod/shop")
    }] | {groups: [{name: "dashboards", rules: .}]}' "$@"
}

# run_tests EDIT: runs the tests after a sed command has given the label `cluster` to the input series that lack it.
run_tests() {
  local file
  for file in tests/alerts/*.yaml; do
    sed -E "/ series: /{/[{,]cluster=/!$1}" "$file" >"$folder/$(basename "$file")"
  done
  "$promtool" test rules "$folder"/*.yaml
}

promtool="$(dev/debian/fetch.sh promtool)/promtool"
folder="$(mktemp -d)"
trap 'rm -r "$folder"' EXIT
mkdir "$folder/rules"
cp charts/baton/files/alerts*.yaml "$folder/rules"
queries charts/baton/files/dashboards/*.json >"$folder/rules/dashboards.yaml"
"$promtool" check rules "$folder"/rules/*
echo "with the label cluster as the operator exports it"
run_tests 's/mysql_cluster=("[^"]*")/cluster=\1,&/'
echo "with the name of the Kubernetes cluster in the label cluster"
run_tests 's/(series: .\w+\{)/\1cluster="europe",/'
