#!/usr/bin/env bash
# Runs all tests. Needs only the base system and Rust.
#
#   scripts/test.sh [arguments for cargo nextest run]...      e.g. scripts/test.sh -E 'package(forge)'
#
# Installs missing tools (Debian packages with apt-get, cargo-nextest with cargo, sccache with micromamba,
# axe-core with npm), starts a Docker engine, builds the local base image, and runs every test of the workspace,
# including those with real containers, processes and a browser. Prints at the end how long each phase took.
# Does not install Rust: you choose how to install that.
#
# Environment:
#   TROUPE_BUILD_CACHE   folder of build results shared by all clones (default: troupe in XDG_CACHE_HOME,
#                        or in ~/.cache)
#   TROUPE_CORPORA       folder of external test data (default ../shared/corpora, next to the repository). Tests
#                        that need it are skipped with a message if it is missing
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
readonly ROOT PROGRAM=test
cd "$ROOT"
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh
# shellcheck source=scripts/lib/target.sh
source scripts/lib/target.sh

# --- installing and building --------------------------------------------------------------------------------

packages_for_tests() {
    missing_packages cc:gcc git:git curl:curl docker:docker.io dockerd:docker.io iptables:iptables \
        busybox:busybox-static promtool:prometheus jq:jq dpkg-shlibdeps:dpkg-dev strip:binutils ccache:ccache \
        openssl:openssl tmux:tmux chromium:chromium chromedriver:chromium-driver
    # gcc only recommends the C headers and libraries, and without them nothing links.
    [[ -e /usr/include/stdlib.h ]] || printf '%s\n' libc6-dev
}

install_nextest() {
    cargo nextest --version >/dev/null 2>&1 && return 0
    say "installing cargo-nextest; this takes some minutes, but only the first time"
    CARGO_PROFILE_DEV_DEBUG=false cargo install cargo-nextest --locked --profile dev ||
        die "cargo could not install cargo-nextest; its output is above" "to do: install it, then run this again"
    on_path cargo-nextest || PATH=${CARGO_HOME:-$HOME/.cargo}/bin:$PATH
}

# Debian 12 has an sccache without WebDAV. Compiling one takes too long, so without micromamba its test is skipped.
install_sccache() {
    local prefix=${TROUPE_BUILD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/troupe}/sccache
    [[ $(sccache --help 2>/dev/null) =~ WebDAV:\ +true ]] && return 0
    if [[ ! -x $prefix/only/sccache ]]; then
        on_path micromamba || { say "continuing without sccache: install one with WebDAV, or micromamba"; return 0; }
        say "installing sccache with micromamba"
        rm -rf "$prefix"
        micromamba create -q -y -p "$prefix" -c conda-forge sccache ||
            die "micromamba could not install sccache; its output is above" "to do: install it, then run this again"
        # Keeps the programs of its dependencies off the PATH.
        mkdir "$prefix/only" && ln -s ../bin/sccache "$prefix/only/"
    fi
    PATH=$prefix/only:$PATH
}

install_bucket_servers() { scripts/bucket-server.sh moto && scripts/bucket-server.sh azurite; }

install_missing() {
    local packages
    find_rust
    mapfile -t packages < <(packages_for_tests | sort -u)
    install_packages "${packages[@]}"
    install_nextest
    install_sccache
    scripts/axe-core.sh >/dev/null
}

# The cache only saves time, so a failure is not an error.
take_cached_libraries() { scripts/library-cache.sh take || say "continuing without cached libraries"; }
cache_libraries() { scripts/library-cache.sh keep || say "continuing without caching the libraries"; }

# Used by the tests of upgrades and of stored data. They are skipped with a message if the clone lacks this
# commit.
build_released() { scripts/released-binary.sh c35efc2cc1506ec44ffb6b003d674fc90f920abc || [[ $? -eq 3 ]]; }

bring_docker_up() { scripts/docker-up.sh && scripts/base-image.sh busybox engine registry; }

# The tests of domain run as those of tests/domain, where they compile faster.
run() { cargo nextest run --workspace --exclude domain --profile ci "$@"; }

# --- phases -------------------------------------------------------------------------------------------------

finish() {
    local status=$?
    print_times
    if [[ $PHASE == finished && $status -eq 0 ]]; then
        say "all tests passed in $SECONDS s"
    else
        say "failed or interrupted in '$PHASE', after $SECONDS s"
    fi
}

main() {
    trap finish EXIT
    phase "install missing tools" install_missing
    phase "install bucket servers" install_bucket_servers
    phase "docker and base image" bring_docker_up
    phase "use cached libraries" take_cached_libraries
    phase "build the tests" run --no-run "$@"
    phase "build released binary" build_released
    phase "cache the libraries" cache_libraries
    phase "run the tests" run "$@"
    PHASE=finished
}

main "$@"
