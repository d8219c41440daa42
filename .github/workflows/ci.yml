name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

env:
  CARGO_TERM_COLOR: always

jobs:
  stages:
    name: ${{ matrix.stages }}
    runs-on: ubuntu-24.04
    timeout-minutes: 50
    # Root on Debian, with network namespaces, can run every test.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    strategy:
      fail-fast: false
      matrix:
        stages:
          - format supply deploy lint semver compare crates no_std
          - bugs
          - test layers slow
          - sims
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # for the last release tag
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ strategy.job-index }}
      - name: Install prerequisites
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt
      - run: bash .ci/run ${{ matrix.stages }}
