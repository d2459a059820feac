# Checks every change, and runs the long tests every week and when `release.yml` calls this workflow.
# The scripts are those that a developer runs: see CONTRIBUTING.md.
name: CI

on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  # The minimum supported version, from `rust-version` in Cargo.toml.
  RUSTUP_TOOLCHAIN: "1.100"

defaults:
  run:
    shell: bash

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false, fetch-depth: 0}
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/setup-python@v5
        with: {python-version-file: .python-version}
      # The linters need these toolchains.
      - uses: actions/setup-node@v4
        with: {node-version: "26"}
      - uses: actions/setup-go@v5
        with: {go-version-file: interop/linearizability/go.mod, cache: false}
      - uses: actions/setup-java@v4
        with: {distribution: temurin, java-version: "25"}
      # Some tests mount file systems and create network devices.
      - run: sudo --preserve-env env "PATH=$PATH" .ci/run

  # Runs the two commands of the README. The other test tiers require Linux. macOS is only supported for development,
  # so it does not hold up a release.
  macos:
    if: github.ref_type != 'tag'
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - run: printf 'put greeting hello\nkill leader\nget greeting\n' | cargo run --locked -- dev | tee /dev/stderr | grep -x hello
      - run: cargo test --locked --workspace --no-fail-fast
      - run: "cargo test --locked --workspace --test quick -- --ignored dev::"

  prove:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' || github.ref_type == 'tag'
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        task:
          - prove
          - swarm --minutes 60 --protocol raft
          - swarm --minutes 60 --protocol paxos
          - swarm --minutes 60 --protocol zab
          - interop linearizability --duration 10m
          - interop linearizability --mutant ReadWithoutQuorum
          - soak chaos
          - soak --minutes 60
    steps:
      - uses: actions/checkout@v4
        # `prove` builds the previous release from the history.
        with: {persist-credentials: false, fetch-depth: 0}
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/setup-python@v5
        with: {python-version-file: .python-version}
      - if: startsWith(matrix.task, 'interop')
        uses: actions/setup-go@v5
        with: {go-version-file: interop/linearizability/go.mod, cache: false}
      - run: sudo --preserve-env env "PATH=$PATH" bash -c 'source .ci/install && cargo xtask ${{ matrix.task }}'
      # A seed does not reproduce a linearizability violation, so keep the evidence.
      - if: failure() && startsWith(matrix.task, 'interop')
        uses: actions/upload-artifact@v4
        with:
          name: linearizability-${{ strategy.job-index }}
          path: |
            target/linearizability
            !target/linearizability/mutant
