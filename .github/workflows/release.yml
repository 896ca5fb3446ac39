# Builds what a tag releases, and attaches it to a draft. RELEASING.md has the whole procedure.
name: Release

on:
  push:
    tags: ["v[0-9]*"]
  # A rehearsal, which creates no draft.
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  binaries:
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, target: x86_64-unknown-linux-gnu }
          - { runner: ubuntu-24.04-arm, target: aarch64-unknown-linux-gnu }
          - { runner: macos-15, target: aarch64-apple-darwin }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install
      # A program can need the glibc that it was linked with, and the runner's is too new for many users.
      # The image supplies glibc 2.35 and the C compiler. Rust is that of the runner.
      - name: Build for Linux, in a container with an older glibc
        if: runner.os == 'Linux'
        run: |
          docker run --rm --user "$(id -u):$(id -g)" \
            --volume "$(rustc --print sysroot):/opt/rust:ro" --volume "$PWD:$PWD" --workdir "$PWD" \
            --env PATH=/opt/rust/bin:/usr/bin:/bin --env CARGO_HOME=/tmp/cargo \
            docker.io/library/buildpack-deps:jammy \
            cargo build --locked --profile dist --package bellwether-cli
      - name: Check that glibc 2.35 is enough for the program
        if: runner.os == 'Linux'
        run: |
          minor=$(readelf --version-info target/dist/bellwether | grep -oP 'GLIBC_2\.\K[0-9]+' | sort -n | tail -n 1)
          echo "The program needs glibc 2.$minor."
          test "$minor" -le 35
      - name: Build for macOS
        if: runner.os == 'macOS'
        run: cargo build --locked --profile dist --package bellwether-cli
      - name: Check that the tag names this version
        if: github.ref_type == 'tag'
        run: test "$(target/dist/bellwether --version | cut -d ' ' -f 1,2)" = "bellwether ${GITHUB_REF_NAME#v}"
      - name: Use GNU tar, whose options .ci/archive has
        if: runner.os == 'macOS'
        run: |
          brew install gnu-tar
          echo "$(brew --prefix gnu-tar)/libexec/gnubin" >> "$GITHUB_PATH"
      - run: .ci/archive target/dist/bellwether ${{ matrix.target }} target/archives
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - name: Pack the same program for pip and npm, and try it without Rust
        run: |
          cargo xtask package --program target/dist/bellwether
          cp target/package/program/{*.whl,bellwether-cli-[a-z]*.tgz} target/archives
      - name: Add the launcher for npm, which is the same for all platforms
        if: strategy.job-index == 0
        run: cp target/package/program/bellwether-cli-[0-9]*.tgz target/archives
      - uses: actions/upload-artifact@v4
        with:
          name: release-${{ matrix.target }}
          path: target/archives
          if-no-files-found: error

  image:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: docker build --file deploy/Dockerfile --build-arg PROFILE=release --tag bellwether .
      - run: docker run --rm bellwether --version

  draft:
    if: github.event_name == 'push'
    needs: [ci, binaries, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          pattern: release-*
          merge-multiple: true
      - run: sha256sum -- *.tar.gz *.whl *.tgz > SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "$GITHUB_REF_NAME" --notes "" -- *.tar.gz *.whl *.tgz SHA256SUMS
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
