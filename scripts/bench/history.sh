#!/usr/bin/env bash
# Ages three peers to 100,000 and to 1,000,000 finished jobs. Measures their memory, idle work, start and slowest answers,
# and the rate of the search in logs.
#
#   scripts/bench/history.sh --projects DIR --payloads PUSH.json PULL_REQUEST.json [--jobs 100000,1000000] [--keep]
#   scripts/bench/history.sh --aged KEPT_DIR [--parts peers,answers,logs,index] [--paths FILE]
#
# DIR has a checkout of each project. The payloads are bodies of GitHub's webhooks. Needs 8 GiB of disk.
#
# Environment:
#   TROUPE_BIN   the binary of the nodes; without it, the script makes a release build. A development build
#                is too slow, because it checks the whole state after each entry
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=bench-history
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"

find_rust
if [[ -z ${TROUPE_BIN:-} ]]; then
    cargo build --quiet --profile dist --manifest-path "$ROOT/Cargo.toml" -p node
    export TROUPE_BIN=${CARGO_TARGET_DIR:-$ROOT/target}/dist/troupe
fi
exec cargo run --quiet --profile dist --manifest-path "$ROOT/Cargo.toml" -p aging -- "$@"
