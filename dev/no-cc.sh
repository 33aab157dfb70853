#!/bin/bash
# Stands in for a C cross compiler and its archiver, and creates their output files empty. `cargo check` reads none of them.
set -euo pipefail

for argument in "$@"; do
  case $argument in
    *.o | *.a | *.lib) touch "/${argument#*/}" ;;
  esac
done
