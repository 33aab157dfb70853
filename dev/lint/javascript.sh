#!/bin/bash
# Checks all JavaScript files with ESLint, and the types of those outside of tests with TypeScript.
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=dev/lint/lib.sh
. dev/lint/lib.sh

modules="$(dev/lint/fetch.sh javascript)/node_modules"
type_check() { "$modules/.bin/tsc" --allowJs --checkJs --noEmit --strict --skipLibCheck --target es2023 "$@"; }
failed=0

list_files '*.js' '*.mjs' '*.cjs'
NODE_PATH="$modules" "$modules/.bin/eslint" --config dev/lint/eslint.config.cjs --max-warnings 0 "${files[@]}" || failed=1

# Files that end in .js run in the browser. The others run in Node.js.
list_files '*.js' ':(exclude,glob)**/tests/**'
type_check --lib es2023,dom "${files[@]}" || failed=1
list_files '*.mjs' ':(exclude,glob)**/tests/**'
type_check --lib es2023 --module nodenext --typeRoots "$modules/@types" --types node "${files[@]}" || failed=1
exit "$failed"
