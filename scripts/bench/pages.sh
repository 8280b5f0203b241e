#!/usr/bin/env bash
# Measures pages of a three-node cluster in Chromium: the overview with many finished runs, and the time from a
# click to the failing line of a long log. Compares that with static files.
#
#   scripts/bench/pages.sh [--runs 10000] [--lines 1000000]
#
# Environment:
#   TROUPE_BIN   the binary of the nodes; without it, the script makes a release build
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=bench-pages
cd "$ROOT"
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh

find_rust
on_path chromedriver || install_packages chromium chromium-driver
if [[ -z ${TROUPE_BIN:-} ]]; then
    cargo build --quiet --profile dist -p node
    export TROUPE_BIN=${CARGO_TARGET_DIR:-target}/dist/troupe
fi
exec cargo run --quiet -p chaos --bin browse -- bench "$@"
