name: Set up
description: Adds what `cargo xtask` does not fetch itself to the rust image
inputs:
  cache-key:
    description: Distinguishes the caches of a matrix
    default: ""
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        apt-get update --quiet
        apt-get install --quiet --yes --no-install-recommends iproute2 procps python3-pip python3-venv
        rustup component add clippy rustfmt
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
    - uses: Swatinem/rust-cache@v2
      with:
        key: ${{ inputs.cache-key }}
        cache-on-failure: true
