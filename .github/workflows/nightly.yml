name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  CARGO_INCREMENTAL: "0"

jobs:
  simulate:
    runs-on: ubuntu-24.04
    container: rust:1.100-bookworm
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        # The fault matrix, and random worlds with fresh seeds. Their rates must stay within tests/measurements/budgets.toml.
        script: [fault_matrix.py, random_worlds.py]
    steps:
      - uses: actions/checkout@v4
      - uses: Swatinem/rust-cache@v2
      - run: make checked
      - run: tests/measurements/${{ matrix.script }} target/checked/release/tanist

  # A new advisory can appear on any day, so it should not fail somebody's pull request.
  dependencies:
    runs-on: ubuntu-24.04
    container: rust:1.100-bookworm
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - uses: Swatinem/rust-cache@v2
      - run: make deny
      - run: cargo deny --locked check advisories
        if: ${{ !cancelled() }}
