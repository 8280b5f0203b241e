#!/usr/bin/env bash
# Plants known bugs into the nodes, one at a time, and checks that the chaos suite finds each (docs/internals/chaos.md).
#
#   scripts/dev/chaos-mutations.sh [OUT] [BUG...]
#
# Reports go to OUT (default target/mutations). Without BUG, all bugs are planted.
#
# A bug counts as found when scripts/dev/chaos.sh exits with code 1 within ten minutes of seeds. First, the same
# binary without a bug must pass. These nodes do not check their own state, so the suite has to detect the
# bugs from outside.
#
# Exit code 0: every bug was found. 1: at least one was not, or the run without a bug failed.
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=chaos-mutations
cd "$ROOT"
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh

readonly OUT=${1:-target/mutations}
shift || true
BUGS=("$@")
# The bugs defined in `crates/state/faults/src/lib.rs`.
((${#BUGS[@]})) || BUGS=(no-fence-check lease-too-long adopt-by-name double-report reap-the-living)
readonly BUGS
# Faults that make nodes lose leases, because the bugs concern leases. Killing the Docker engine is left out:
# it would hide which attempts ran at the same time.
readonly FAULTS=kill,kill_leader,freeze,restart,split,cut_leader,one_way

# Runs seeds with a bug, or without one if BUG is empty. Prints the exit code, the duration and the findings.
# Arguments: BUG MINUTES
hunt() {
    local bug=$1 minutes=$2 out=$OUT/${1:-none} began=$SECONDS code=0
    mkdir -p "$out"
    TROUPE_BIN=$BINARY TROUPE_TEST_FAULT=${bug:+bug:$bug} scripts/dev/chaos.sh --minutes "$minutes" --seed 1 --seconds 60 \
        --faults "$FAULTS" --out "$out" >"$out/log" 2>&1 || code=$?
    local found
    found=$(grep -o '^\*\*[a-z-]*\*\*' "$out/report.md" 2>/dev/null | sort | uniq -c | tr -s ' \n' ' ' || true)
    printf '%s: exit code %s after %s s;%s\n' "${bug:-no bug}" "$code" "$((SECONDS - began))" "${found:- nothing found}"
    return "$code"
}

main() {
    BINARY=$(scripts/dev/faulty-binary.sh --unchecked)
    readonly BINARY
    local failed=0 code
    hunt '' 4 || failed=1
    for bug in "${BUGS[@]}"; do
        code=0
        hunt "$bug" 10 || code=$?
        ((code == 1)) || failed=1
    done
    exit "$failed"
}

main
