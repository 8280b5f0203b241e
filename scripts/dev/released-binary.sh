#!/usr/bin/env bash
# Builds the development binary of a commit, unless it exists, and prints its path.
#
#   scripts/dev/released-binary.sh COMMIT
#
# Used by tests that open data stored by an earlier build, and tests of clusters with nodes of two builds. The
# binary is kept outside the clone, so that other clones can use it. Exits with 3 and prints a reason if the
# clone does not contain the commit, for example because it is shallow.
#
# Environment:
#   TROUPE_BUILD_CACHE   folder of these binaries, each as COMMIT/troupe (default: troupe in XDG_CACHE_HOME,
#                        or in ~/.cache)
#   CARGO_TARGET_DIR     as for cargo; libraries compiled there are reused
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=released-binary
cd "$ROOT"
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh
# shellcheck source=scripts/lib/target.sh
source scripts/lib/target.sh

CACHE=${TROUPE_BUILD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/troupe}
if ! mkdir -p "$CACHE" 2>/dev/null || [[ ! -w $CACHE ]]; then
    CACHE=${CARGO_TARGET_DIR:-target}/build-cache
    mkdir -p "$CACHE"
fi
CACHE=$(cd "$CACHE" && pwd)
readonly CACHE

# Succeeds if the binary is complete and runs on this machine.
works() { [[ -x $1 ]] && "$1" --version >/dev/null 2>&1; }

# Prints the full id of a commit.
commit_id() {
    # If the binary exists, the clone need not contain the commit.
    if works "$CACHE/$1/troupe"; then
        printf '%s\n' "$1"
    elif ! git rev-parse --quiet --verify "$1^{commit}" 2>/dev/null; then
        printf 'commit %s is not in this clone (a shallow one?)\n' "$1" >&2
        return 3
    fi
}

build() {
    local commit=$1 binary=$2 target=${CARGO_TARGET_DIR:-target} place
    mkdir -p "$target/released/$commit"
    target=$(cd "$target" && pwd)
    place=$target/released/$commit
    rm -rf "$place"
    mkdir -p "$place/source"
    # -m sets the files' times to now, because cargo uses them to find changed files.
    git archive "$commit" | tar -x -m -C "$place/source"
    # Reuse libraries that the commit has in the same version.
    take_libraries "$target" "$place/target"
    (cd "$place/source" &&
        CARGO_INCREMENTAL=0 CARGO_TARGET_DIR=$place/target cargo build --quiet "${SHARED_BUILD[@]}") >&2
    cp "$place/target/debug/troupe" "$binary.new"
    mv "$binary.new" "$binary"
    rm -rf "$place"
}

main() {
    local commit binary
    [[ $# -eq 1 && -n $1 && $1 != -* ]] || die "expected one commit" "usage: scripts/dev/released-binary.sh COMMIT"
    commit=$(commit_id "$1") || exit
    binary=$CACHE/$commit/troupe
    mkdir -p "$CACHE/$commit"
    # With the lock, a second caller waits and then finds the binary built.
    exec 9>"$CACHE/$commit/lock"
    flock 9
    if ! works "$binary"; then
        find_rust
        build "$commit" "$binary"
    fi
    printf '%s\n' "$binary"
}

main "$@"
