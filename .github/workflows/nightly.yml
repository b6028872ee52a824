name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  nightly:
    strategy:
      fail-fast: false
      matrix:
        command:
          - nightly tests rustdoc semver
          - nightly cross
          - nightly scenarios explore --for 3h
          - nightly seeds fuzz --for 3h
          - audit
    runs-on: ubuntu-latest
    container:
      image: rust:1.100-bookworm
      options: --init --privileged --shm-size 2g
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/setup
        with:
          cache-key: ${{ strategy.job-index }}
      - run: cargo xtask ${{ matrix.command }}
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: failure-${{ strategy.job-index }}
          if-no-files-found: ignore
          path: |
            target/chaos.html
            target/chaos.*.log
            target/chaos-failures
            target/fuzz/*-crash-*
            target/fuzz/*-oom-*
            target/fuzz/*-timeout-*
