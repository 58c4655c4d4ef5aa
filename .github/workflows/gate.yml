# Runs the gate. Untested: this workflow is checked with actionlint, and has never run on GitHub.
name: Gate
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
permissions:
  contents: read
jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        # The tests of upgrades build a release from the history.
        with: { fetch-depth: 0, persist-credentials: false }
      - uses: ./.github/actions/tools
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run
