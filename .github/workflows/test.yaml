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
    timeout-minutes: ${{ inputs.target == 'test-all' && 360 || 150 }}
    concurrency:
      group: ${{ github.workflow }}-${{ github.ref }}
      cancel-in-progress: ${{ github.event_name == 'pull_request' }}
    env:
      TARGET: ${{ inputs.target || 'test' }}
    steps:
      - uses: actions/checkout@v5
        with:
          # The compatibility tests read earlier commits.
          fetch-depth: 0
          persist-credentials: false
      # The gate needs 35 GB, and a runner promises 14: https://docs.github.com/en/actions/reference/runners/github-hosted-runners
      - name: Free disk space
        run: |
          sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/share/swift /usr/local/.ghcup /opt/hostedtoolcache
          test "$(df --output=avail --block-size=1G /var/lib/docker | tail -n 1)" -ge 35
      # The profile of the runner's own MySQL attaches by path, also in a privileged container:
      # https://kind.sigs.k8s.io/docs/user/known-issues/#apparmor
      - name: Unload the AppArmor profile of mysqld
        run: sudo apparmor_parser --remove /etc/apparmor.d/usr.sbin.mysqld || ! sudo grep mysqld /sys/kernel/security/apparmor/profiles
      - name: Run the tests in the development container
        run: dev/docker.sh make "$TARGET"
