name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * *"

permissions:
  contents: read

jobs:
  quick:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest, macos-latest]
        node: [20, 24, 26]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: ${{ matrix.node }}
      - if: runner.os == 'Linux'
        run: sudo apt-get update && sudo apt-get install -y postgresql
      - if: runner.os == 'macOS'
        run: brew install nats-server redis
      - run: npm ci
      - run: npm test
      - name: Check that no test was skipped
        if: runner.os == 'Linux'
        run: npx tsx scripts/summarize.ts .tmp/tests/quick/report.json
      - if: failure()
        run: tail -n 200 .tmp/tests/quick/*.log

  all:
    runs-on: ubuntu-latest
    container:
      image: node:20-bookworm
      # Tests kill programs whose children must then be reaped.
      options: --init
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          # Some tests build earlier releases from the history.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/run

  nightly:
    if: github.event_name == 'schedule'
    strategy:
      fail-fast: false
      matrix:
        script: ["test:servers", "sim:mutants"]
    runs-on: ubuntu-latest
    container:
      image: node:20-bookworm
      options: --init
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
      - run: .ci/install-packages
      - run: npm ci
      - run: npm run ${{ matrix.script }}
