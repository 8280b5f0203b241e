#!/usr/bin/env bash
# Takes the pictures in docs: runs the workflow in tests/browser/picture on three nodes, and opens pages in Chromium.
#
# Environment:
#   TROUPE_BIN   the binary of the nodes; without it, the script builds one
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=screenshot
cd "$ROOT"
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh
# shellcheck source=scripts/lib/target.sh
source scripts/lib/target.sh

find_rust
on_path chromedriver || install_packages chromium chromium-driver
find_binary
export TROUPE_BIN
exec cargo run --quiet -p chaos --bin browse -- screenshot docs
