#!/bin/bash
# Checks all Python files with Ruff (lints and formatting) and with mypy in strict mode.
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=dev/lint/lib.sh
. dev/lint/lib.sh

tools="$(dev/lint/fetch.sh python)"
list_files '*.py'
failed=0
"$tools/bin/ruff" check --no-cache --config dev/lint/ruff.toml "${files[@]}" || failed=1
"$tools/bin/ruff" format --no-cache --config dev/lint/ruff.toml --diff "${files[@]}" || failed=1
PYTHONPATH="$tools" python3 -m mypy --strict --cache-dir "$BATON_RUN/lint/mypy-cache" "${files[@]}" || failed=1
exit "$failed"
