#!/bin/bash
# Builds the API documentation of everything, private items too, into target/doc; a broken link is an error.
#
# --examples makes cargo choose the features of dependencies as it does for tests:
# without it all of them would be built once more.
set -euo pipefail
cd "$(dirname "$0")/.."
# The documentation includes the private items, so links to them work.
RUSTDOCFLAGS="-D warnings -A rustdoc::private_intra_doc_links" exec cargo doc --workspace --no-deps --lib --examples --features testing --document-private-items
