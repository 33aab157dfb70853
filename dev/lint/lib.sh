#!/bin/bash
# Shared by the linter scripts. Source it from the root of the checkout.
# shellcheck source=dev/lib.sh
. dev/lib.sh

# list_files PATHSPEC...: sets the array `files` to the matching files, including new ones that are not ignored. Fails if there
# are none, so that a check cannot pass because its files have moved.
list_files() {
  local file
  files=()
  while IFS= read -rd '' file; do
    [ ! -f "$file" ] || files+=("$file")
  done < <(git ls-files -z --cached --others --exclude-standard -- "$@")
  [ "${#files[@]}" -gt 0 ] || die "no files match $*"
}
