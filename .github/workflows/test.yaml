# The gate: `make test`. The other workflows call this one.
name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
    inputs:
      target:
        description: Make target to run
        type: string
        required: true

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.target == 'test-all' && 360 || 90 }}
    concurrency:
      group: ${{ github.workflow }}-${{ github.ref }}
      cancel-in-progress: ${{ github.event_name == 'pull_request' }}
    # The tests need Debian 12 and root. They create network namespaces and cgroups, and run a kubelet.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init --cgroupns=host
    env:
      TARGET: ${{ inputs.target || 'test' }}
    steps:
      - uses: actions/checkout@v5
        with:
          # The compatibility tests read earlier commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          cache: false
      - uses: actions/setup-node@v5
        with:
          node-version: "20"
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-version: 2.9.0-0
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
          generate-run-shell: false
      - name: Install Python and the Rust linters
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update
          apt-get install -y --no-install-recommends python3 python3-pip
          rustup component add clippy rustfmt
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/baton
            /usr/local/cargo/registry
          key: ${{ env.TARGET }}-${{ hashFiles('Cargo.lock', 'dev/**') }}
      - name: Run the tests
        # The cache has stored results, but a scheduled run is meant to find rare failures.
        run: make "$TARGET" AGAIN=1
