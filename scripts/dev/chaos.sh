#!/usr/bin/env bash
# Runs the chaos suite: injects faults, chosen by a seed, into real nodes with real containers, and reports
# every violated guarantee (docs/internals/chaos.md).
#
#   scripts/dev/chaos.sh --minutes N --seed S [--out DIR] [...]      all options: scripts/dev/chaos.sh --help
#
# Builds the binaries and starts a Docker engine if none runs.
#
# Exit code 0: every guarantee held. 1: the last seed violated one. 2: an option is wrong. 3: a class of
# faults had no effect, so the run proves nothing about it.
#
# Environment (the nodes inherit all of it):
#   TROUPE_BIN       the binary of the nodes; without it, the script builds one
#   CHAOS_PROFILE    cargo profile of the suite and the nodes (default dev, whose nodes check their invariants
#                    after each entry)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=chaos
cd "$ROOT"
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh
# shellcheck source=scripts/lib/target.sh
source scripts/lib/target.sh

readonly PROFILE=${CHAOS_PROFILE:-dev}

main() {
    find_rust
    scripts/dev/docker-up.sh
    scripts/base-image.sh busybox
    local packages=(-p chaos) folder=$PROFILE
    [[ -n ${TROUPE_BIN:-} ]] || packages+=(-p node)
    [[ $PROFILE != dev ]] || packages=("${SHARED_BUILD[@]}" --bin chaos) folder=debug
    cargo build --quiet --profile "$PROFILE" "${packages[@]}"
    exec "${CARGO_TARGET_DIR:-target}/$folder/chaos" "$@"
}

main "$@"
