#!/bin/bash
# Checks all Go files with gofmt and revive. Neither compiles dependencies; go-vet.sh does the type checking.
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=dev/lint/lib.sh
. dev/lint/lib.sh

revive="$(dev/lint/fetch.sh revive)/bin/revive"
list_files '*.go'
differences="$(gofmt -d "${files[@]}" 2>&1)" || die "gofmt failed:"$'\n'"$differences"
[ -z "$differences" ] || die "run gofmt -w to apply:"$'\n'"$differences"
# revive treats each file argument as a package of its own, so it gets the folders.
mapfile -t packages < <(dirname "${files[@]/#/./}" | sort -u)
"$revive" -set_exit_status "${packages[@]}"
