# Needs a rootful Docker engine; see CONTRIBUTING.md.
name: checks

on:
  push:
    branches: ['**']

permissions:
  contents: read

concurrency:
  group: checks-${{ github.ref }}
  cancel-in-progress: ${{ github.ref != 'refs/heads/main' }}

jobs:
  checks:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/rust
      - name: Restore the build cache
        uses: actions/cache@v4
        with:
          path: ~/.cache/troupe
          key: build-${{ runner.arch }}-${{ hashFiles('Cargo.lock', 'scripts/test.sh') }}
          restore-keys: build-${{ runner.arch }}-
      # The checks install packages, and some tests need root. sudo would otherwise lose this user's Rust.
      - name: Run all checks
        run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run
      - name: Give the build cache back to this user
        run: sudo chown -R "$(id -u):$(id -g)" ~/.cache/troupe ~/.cargo
