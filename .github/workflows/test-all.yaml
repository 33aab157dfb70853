# The tests that take too long for every change: `make test-all`.
name: Test all

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test-all:
    uses: ./.github/workflows/test.yaml
    with:
      target: test-all
