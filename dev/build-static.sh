#!/bin/bash
# Builds a statically linked release for this machine's architecture, and prints the folder with the programs.
#
# usage: dev/build-static.sh [CARGO ARGUMENTS...]   for example: --package baton-testing --bin baton-writers
exec "$(dirname "$0")/cross.sh" "linux-$(uname -m | sed -e s/x86_64/amd64/ -e s/aarch64/arm64/)" "$@"
