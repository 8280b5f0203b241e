# shellcheck shell=bash
# Functions for sharing compiled libraries between builds.
#
# Source this; do not run it. The working directory must be the root of the repository.

# Options for a development build of `troupe` that shares its libraries with the tests.
#
# Cargo enables every feature of a library that any package in the same build requests. `-p node` requests
# fewer features than the tests do, so tokio and everything that uses it would be compiled again. `--examples`
# includes the dev-dependencies' features; there are no examples.
readonly SHARED_BUILD=(--locked --workspace --examples --bin troupe)

# Succeeds if somebody works on this clone: it has a changed Rust file, or cargo has compiled it incrementally.
is_being_edited() {
    compgen -G "${CARGO_TARGET_DIR:-target}/debug/incremental/*" >/dev/null ||
        [[ -n $(git status --porcelain -- '*.rs' 2>/dev/null) ]]
}

# Incremental compilation is cargo's default. It makes a first build much slower, and pays off only after an edit.
is_being_edited || export CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0}

# Builds TROUPE_BIN unless it is set, and makes its path absolute. Needs common.sh and ROOT.
find_binary() {
    if [[ -z ${TROUPE_BIN:-} ]]; then
        find_rust
        (cd "$ROOT" && cargo build "${SHARED_BUILD[@]}")
        TROUPE_BIN=$(cd "$ROOT" && realpath "${CARGO_TARGET_DIR:-target}/debug/troupe")
    fi
    TROUPE_BIN=$(realpath "$TROUPE_BIN")
}

# Compiles a `troupe` binary from the working directory, reusing the libraries that were compiled for the
# tests.
#
# Arguments: TARGET PLACE [options for cargo build]...
# TARGET is the target directory with the libraries; the binary is written to PLACE/debug/troupe.
build_troupe() {
    CARGO_BUILD_BUILD_DIR=$1 cargo build --quiet "${SHARED_BUILD[@]}" --target-dir "$2" "${@:3}"
}

# Prints a regular expression that matches the crates of this repository: those without a source in
# Cargo.lock.
own_crates() {
    awk 'BEGIN { RS = "" } /^\[\[package\]\]/ && !/\nsource = / { gsub(/"/, "", $4); gsub(/-/, "[-_]", $4); print $4 }' Cargo.lock |
        paste -s -d '|'
}

# Lists the files of compiled libraries in TARGET/debug, relative to that folder. Arguments: TARGET
library_files() {
    local own
    own="/(lib)?($(own_crates)|troupe|crash_child)-[0-9a-f]+[^/]*\$"
    (
        cd "$1/debug" || exit
        find .fingerprint build -mindepth 1 -maxdepth 1 -type d
        # Include each library's .d file, which lists its sources.
        find deps -maxdepth 1 -regex 'deps/lib.*\.\(rlib\|rmeta\|so\|a\)' | sed 'p; s|^deps/lib\(.*\)\.[a-z]*$|deps/\1.d|'
    ) | grep -Ev "$own" | sort -u
}

# Copies the libraries of a development build to a target directory that has none yet. Cargo decides which of
# them it can reuse. Arguments: FROM TO
take_libraries() {
    [[ ! -d $2/debug && -d $1/debug/deps && -d $1/debug/build && -d $1/debug/.fingerprint ]] || return 0
    mkdir -p "$2/debug"
    library_files "$1" | tar -c --format=posix -C "$1/debug" -T - | tar -x -C "$2/debug"
}
