#!/bin/bash
# Type-checks every Go package with go vet. The first run compiles all dependencies and takes many minutes.
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=dev/lint/lib.sh
. dev/lint/lib.sh

list_files '*.go'
mapfile -t packages < <(dirname "${files[@]}" | sort -u)
failed=0
for package in "${packages[@]}"; do
  # -trimpath as in the builds, so that they can share Go's build cache.
  (cd "$package" && go vet -p "${BATON_JOBS:-$(nproc)}" -trimpath .) || failed=1
done
exit "$failed"
