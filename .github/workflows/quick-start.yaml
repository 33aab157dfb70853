# Runs the commands of docs/quick-start.md as they are printed, on kind and with MySQL's official image.
name: Quick start

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  quick-start:
    runs-on: ubuntu-24.04
    timeout-minutes: 75
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # https://kind.sigs.k8s.io/docs/user/known-issues/#apparmor
      - name: Unload the AppArmor profile of mysqld
        run: sudo apparmor_parser --remove /etc/apparmor.d/usr.sbin.mysqld || ! sudo grep mysqld /sys/kernel/security/apparmor/profiles
      - name: Run the quick start
        run: |
          awk '/^## Existing/ { exit } /^```/ { code = /sh$/; next } code' docs/quick-start.md >"$RUNNER_TEMP/steps.sh"
          bash -ex "$RUNNER_TEMP/steps.sh" <<<'SELECT VERSION();'
      - if: failure()
        run: kubectl describe mysqlclusters,pods --all-namespaces
