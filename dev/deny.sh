#!/bin/bash
# Checks the Rust dependencies against deny.toml with a pinned version of cargo-deny.
#
# usage: dev/deny.sh [ARGUMENTS...]   By default, checks licenses, bans and sources. The check for known vulnerabilities
#                                     (`dev/deny.sh check advisories`) downloads a database from the internet.
set -euo pipefail
cd "$(dirname "$0")/.."

[ "$#" -gt 0 ] || set -- --log-level warn check --deny warnings bans licenses sources
folder="$(dev/lint/fetch.sh cargo-deny)"
exec "$folder/bin/cargo-deny" "$@"
