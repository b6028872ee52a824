name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  build:
    runs-on: ubuntu-latest
    # The x86-64 Linux binary needs the glibc of this image, or a later one.
    container:
      image: rust:1.100-bookworm
      options: --init --privileged
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # The tests of the previous release are built from the history.
          persist-credentials: false
      - uses: ./.github/actions/setup
      - run: cargo xtask release "$GITHUB_REF_NAME"
      - run: cargo xtask compat target/dist/cairn
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: |
            target/assets
            target/notes.md

  publish:
    needs: [test, build]
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
      - run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file notes.md assets/*
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
