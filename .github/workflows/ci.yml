name: CI

on:
  push:
    branches: [main]
  pull_request:
  # New advisories appear without a commit.
  schedule:
    - cron: "17 4 * * 1"
  # For the release.
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    name: .ci/run ${{ matrix.part }}
    strategy:
      fail-fast: false
      matrix:
        part: [lint, test, release-check]
    runs-on: ubuntu-24.04
    timeout-minutes: 210
    steps:
      - uses: actions/checkout@v5
        with:
          # The check `last-release` takes its programs from the history.
          fetch-depth: 0
          persist-credentials: false
      - name: Make room for the target directory
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
      - name: Install the toolchain of rust-toolchain.toml
        run: rustup toolchain install
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.part }}
          cache-on-failure: true
      # The chores install everything else themselves.
      - name: Install the tools without which steps are skipped
        if: matrix.part == 'release-check'
        run: |
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends clang lld wasi-libc libclang-rt-dev-wasm32
      - name: Allow the namespaces in which tests run without /proc
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - if: github.event_name == 'pull_request'
        run: .ci/run ${{ matrix.part }} --since ${{ github.event.pull_request.base.sha }}
      - if: github.event_name != 'pull_request'
        run: .ci/run ${{ matrix.part }} --strict
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ matrix.part }}
          path: target/logs

  other-systems:
    name: Test and pack on ${{ matrix.runner }}
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - name: Install the toolchain of rust-toolchain.toml
        run: rustup toolchain install
      - uses: Swatinem/rust-cache@v2
        with:
          cache-on-failure: true
      - run: .ci/run test --strict
      - name: Pack the program of the tests, and build guests in Python and TypeScript with it
        if: ${{ !cancelled() }}
        run: cargo xtask package --program target/debug/bellwether
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ matrix.runner }}
          path: target/logs
