# Every step of tests/steps, in its default and its long form, as parallel jobs. Also other hosts,
# and the security advisories.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  shares:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      all: ${{ steps.list.outputs.all }}
    steps:
      - uses: actions/checkout@v4
      - id: list
        run: echo "all=$(tests/rotation | jq -Rnc '[inputs]')" >>"$GITHUB_OUTPUT"

  test:
    needs: shares
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        share: ${{ fromJSON(needs.shares.outputs.all) }}
    container:
      image: rust:1.100-bookworm
      # The crash tests mount disks and create network namespaces.
      options: --privileged --init --shm-size 6g
    env:
      TESTS_STRICT: "1"
      SHARE: ${{ matrix.share }}
    steps:
      - uses: actions/checkout@v4
        with:
          # Earlier releases are built from the history.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      # The image lacks them, and the Rust client library's step lints it.
      - run: rustup component add clippy rustfmt
      - run: rustup target add aarch64-apple-darwin
        if: contains(matrix.share, 'macos')
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
      - uses: Swatinem/rust-cache@v2
        with:
          shared-key: nightly
      - run: xargs tests/run <<<"$SHARE"
        shell: bash

  # On macOS the other tests need Linux's /proc and loopback addresses.
  other-hosts:
    runs-on: ${{ matrix.host }}
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        include:
          - host: ubuntu-24.04-arm
            tests: --no-fail-fast
          - host: macos-15
            tests: --test binary --test integration the_readme_example_runs
    env:
      RUSTUP_TOOLCHAIN: "1.100"
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: Swatinem/rust-cache@v2
      - run: cargo test --locked ${{ matrix.tests }}

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    env:
      RUSTUP_TOOLCHAIN: "1.100"
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: Swatinem/rust-cache@v2
      - run: cargo install cargo-deny --version 0.19.0 --locked --debug
      - run: cargo deny check advisories
