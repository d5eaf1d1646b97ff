# Runs the checks that every change must pass. The release workflow calls this workflow too.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The scripts install their tools from Debian, as root.
    container:
      image: rust:1.95.0-bookworm
      options: --init --cap-add SYS_PTRACE
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 20.20.2
      # With micromamba, .ci/setup downloads cargo-deny and mdBook instead of compiling them.
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-version: 2.9.0-0
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup component add clippy rustfmt
      # Outside .ci/run, the setup has no time limit and does not compete with the build.
      - run: E2E_SETUP=basic .ci/setup
      - run: bash .ci/run
