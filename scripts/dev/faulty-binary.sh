#!/usr/bin/env bash
# Builds a `troupe` binary in which tests can inject faults (crates/state/faults/src/lib.rs). Prints its path as the last
# line.
#
#   scripts/dev/faulty-binary.sh [--unchecked]
#
# With --unchecked the binary does not check its state's invariants, like an optimized build. Bugs then show
# only in what the nodes do.
#
# The dependencies of the tests turn on the feature `test-faults`, so after a build of the tests only --unchecked
# compiles anything. The binary has its own target directory, so that `cargo build -p node` never replaces it.
#
# Environment:
#   CARGO_TARGET_DIR   as for cargo
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=faulty-binary
cd "$ROOT"
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh
# shellcheck source=scripts/lib/target.sh
source scripts/lib/target.sh

TARGET=${CARGO_TARGET_DIR:-target}
mkdir -p "$TARGET"
TARGET=$(cd "$TARGET" && pwd)
OPTIONS=()
FAULTY=$TARGET/faulty
if [[ ${1:-} == --unchecked ]]; then
    FAULTY=$TARGET/faulty-unchecked
    for package in domain cluster-state state-machine planner raft-store; do
        OPTIONS+=(--config "profile.dev.package.$package.debug-assertions=false")
    done
fi
readonly TARGET FAULTY OPTIONS

main() {
    find_rust
    build_troupe "$TARGET" "$FAULTY" "${OPTIONS[@]}" >&2
    printf '%s\n' "$FAULTY/debug/troupe"
}

main
