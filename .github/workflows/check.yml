# Runs the linters and the tests for each pull request, and for main.
name: check

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: check-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100-bookworm
      options: --init --shm-size=8g
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$PWD"
      - run: rustup component add --toolchain "$RUST_VERSION" clippy rustfmt
      # The image sets RUST_VERSION. Without it, the script would take the newest Rust, whose lints differ.
      - run: RUSTUP_TOOLCHAIN=$RUST_VERSION .ci/run
