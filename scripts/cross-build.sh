#!/usr/bin/env bash
# Builds a program for another system, on Linux. Prints the path of the result.
#
#   scripts/cross-build.sh PLATFORM PACKAGE PROGRAM [OPTION OF CARGO]...
#
# PLATFORM is linux-x64, linux-arm64, windows-x64, macos-arm64, macos-x64 or freebsd-x64. The profile is `portable`.
# The package `node` is only for Linux. It gets the profile `dist`, and runs with glibc 2.28 or newer.
# Installs the linkers that are missing. If rustup cannot add the standard library of the target, it is compiled
# from its source, which comes from conda-forge.
#
# Environment:
#   TROUPE_BUILD_CACHE   folder of the cache (default: troupe in XDG_CACHE_HOME, or in ~/.cache)
#   TROUPE_CROSS_COMMAND `check` or `clippy` only looks for errors, and prints nothing. `tree` prints the crates in
#                        the program, with their licences (default: build)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
readonly ROOT PROGRAM=cross-build
cd "$ROOT"
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh
# shellcheck source=scripts/lib/release.sh
source scripts/lib/release.sh

readonly CACHE=${TROUPE_BUILD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/troupe}
readonly COMMAND=${TROUPE_CROSS_COMMAND:-build}
CARGO=(cargo "$COMMAND") ENDING='' PROFILE=portable GLIBC=''

install_commands() {
    local packages
    mapfile -t packages < <(missing_packages "$@")
    install_packages "${packages[@]}"
}

# Zig links for macOS and FreeBSD without their SDKs, and for an older glibc than this machine's.
use_zig() {
    install_python_packages zig scripts/lib/cross-requirements.txt
    PATH=$VENV/bin:$PATH
    CARGO=(cargo-zigbuild "$COMMAND")
}

# Arguments: ARCHITECTURE DEBIAN'S_NAME_FOR_IT
use_linux() {
    TARGET=$1-unknown-linux-gnu
    [[ $(uname -m) != "$1" ]] || return 0
    on_path "$1-linux-gnu-gcc" || install_packages "gcc-${1/_/-}-linux-gnu" "libc6-dev-$2-cross"
    export "CARGO_TARGET_${1^^}_UNKNOWN_LINUX_GNU_LINKER=$1-linux-gnu-gcc"
}

choose_target() {
    case $1 in
    linux-x64) use_linux x86_64 amd64 ;;
    linux-arm64) use_linux aarch64 arm64 ;;
    windows-x64)
        TARGET=x86_64-pc-windows-gnu ENDING=.exe
        install_commands x86_64-w64-mingw32-gcc:gcc-mingw-w64-x86-64-win32
        ;;
    macos-arm64) TARGET=aarch64-apple-darwin && use_zig ;;
    macos-x64) TARGET=x86_64-apple-darwin && use_zig ;;
    freebsd-x64) TARGET=x86_64-unknown-freebsd && use_zig ;;
    *) die "unknown platform '$1'" "to do: choose one of those that the start of $0 lists" ;;
    esac
    # In place of Apple's SDK, these files name what the command line takes from the system's frameworks.
    [[ $1 != macos-* ]] || export RUSTFLAGS="${RUSTFLAGS:-} -L framework=$ROOT/scripts/lib/macos"
}

# Does for this target what .cargo/config.toml does for x64.
skip_unused_library() {
    local key
    [[ $TARGET != x86_64-* ]] || return 0
    key=target.$TARGET.$(grep -o 'aws_lc_[0-9_]*' .cargo/config.toml)
    CARGO+=(--config "$key.rustc-cfg=['universal']" --config "$key.include='unused'")
}

# Makes a program for Linux run on other distributions than this one (docs/adr/0097). Arguments: PACKAGE
choose_c_library() {
    if [[ $1 == node ]]; then
        local linker=CARGO_TARGET_${TARGET//-/_}_LINKER
        linker=${linker^^}
        export TROUPE_INIT_LINKER=${!linker:-cc} CARGO_PROFILE_DIST_STRIP=symbols
        # cargo-zigbuild would keep a linker that is already set.
        unset "$linker"
        use_zig
        skip_unused_library
        PROFILE=dist GLIBC=.$OLDEST_GLIBC
    else
        export RUSTFLAGS="${RUSTFLAGS:-} -C target-feature=+crt-static"
    fi
}

# Cargo looks for the source inside the toolchain, so this uses a copy of the toolchain.
build_standard_library() {
    local version toolchain
    version=$(rustc --version | cut -d ' ' -f 2)
    toolchain=$CACHE/rust-with-source-$version
    mkdir -p "$CACHE"
    {
        flock 9
        if [[ ! -e $toolchain/lib/rustlib/src ]]; then
            rm -rf "$toolchain"
            micromamba create -q -y -p "$toolchain/source" -c conda-forge --no-deps "rust-src=$version" ||
                die "cannot get the standard library for $TARGET" "to do: rustup target add $TARGET"
            cp -a "$(rustc --print sysroot)"/{bin,lib} "$toolchain/"
            ln -s "$toolchain/source/lib/rustlib/src" "$toolchain/lib/rustlib/src"
        fi
    } 9>"$toolchain.lock"
    # Unlike an option, the variable also reaches the cargo that builds the node's init.
    export PATH=$toolchain/bin:$PATH RUSTC_BOOTSTRAP=1 CARGO_UNSTABLE_BUILD_STD=std,panic_abort
}

[[ $# -ge 3 ]] || die "expected PLATFORM PACKAGE PROGRAM"
{
    find_rust
    choose_target "$1"
} >&2
if [[ $COMMAND == tree ]]; then
    exec cargo tree --locked --target "$TARGET" -p "$2" --edges normal,no-proc-macro --prefix none --format '{p}|{l}|'
fi
{
    [[ $1 != linux-* ]] || choose_c_library "$2"
    if [[ ! -d $(rustc --print target-libdir --target "$TARGET") ]]; then
        timeout 120 rustup target add "$TARGET" >/dev/null 2>&1 || build_standard_library
    fi
    "${CARGO[@]}" --locked --profile "$PROFILE" --target "$TARGET$GLIBC" -p "$2" --bin "$3" "${@:4}"
} >&2
[[ $COMMAND != build ]] || realpath "${CARGO_TARGET_DIR:-target}/$TARGET/$PROFILE/$3$ENDING"
