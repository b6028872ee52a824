name: CI

on:
  pull_request:
  push:
    branches: [main]
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    strategy:
      fail-fast: false
      matrix:
        part: [lint, default, sim, fleet, languages, kubernetes, upgrade, chaos, rustdoc]
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # The tests unpack Debian's packages, and create namespaces and mounts as root.
    container:
      image: rust:1.100-bookworm
      options: --init --privileged --shm-size 2g
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # Earlier releases are built from the history.
          persist-credentials: false
      - uses: ./.github/actions/setup
        with:
          cache-key: ${{ matrix.part }}
      - if: matrix.part == 'default'
        name: The README's two commands
        run: |
          cargo run --locked -- dev examples/treasure-hunt --exit-after-ready
          cargo test --workspace --locked
      - if: matrix.part != 'default'
        run: cargo xtask verify ${{ matrix.part }}
        env:
          # In one unit, the optimised simulation takes less CPU time both to build and to run.
          CARGO_PROFILE_SIM_CODEGEN_UNITS: 1
