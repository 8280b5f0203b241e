name: release

on:
  push:
    tags: ['v*']
  workflow_dispatch:

permissions:
  contents: read

jobs:
  release:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
      - name: Compare the tag with the version
        if: github.ref_type == 'tag'
        run: |
          version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error file=Cargo.toml::the tag is $GITHUB_REF_NAME, but the version is $version"
            exit 1
          fi
      - uses: ./.github/actions/rust
      # The script installs packages. sudo would otherwise lose this user's Rust.
      - name: Build the binary, the clients, the agents, the Debian package and the image
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" scripts/package.sh release
      # Troupe signs a statement about each artifact (docs/reference/provenance.md).
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: target/packages
          if-no-files-found: error
