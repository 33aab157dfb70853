#!/bin/bash
# Checks the GitHub workflows with actionlint, which also runs shellcheck on their scripts.
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=dev/lint/lib.sh
. dev/lint/lib.sh

actionlint="$(dev/lint/fetch.sh actionlint)/bin/actionlint"
# Without shellcheck, actionlint would silently skip the scripts.
command -v shellcheck >/dev/null || dev/tools.sh
list_files '.github/workflows/*'
"$actionlint" "${files[@]}"
