# The checks that are too long for every push: fuzzing, the soak test, the attack search and more.
name: Long checks

on:
  schedule:
    # Twice a week, because GitHub evicts a cache that has not been used for seven days.
    - cron: "17 2 * * 0,3"
  workflow_dispatch:

permissions:
  contents: read

env:
  CARGO_TERM_COLOR: always

jobs:
  long:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    # Root on Debian, with network namespaces, can run every test.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # for the last release tag and the upgrade test
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: Swatinem/rust-cache@v2
        with:
          cache-on-failure: true
      - name: Install prerequisites
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy
          rustup target add aarch64-unknown-linux-gnu aarch64-apple-darwin x86_64-pc-windows-msvc wasm32-unknown-unknown
      - name: Run the checks with a new seed
        run: bash .ci/long 30 "$GITHUB_RUN_NUMBER"
