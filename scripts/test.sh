#!/usr/bin/env bash
# Runs a suite of tests. Needs only the base system and Rust.
#
#   scripts/test.sh                the quick tests, and four with real containers and processes
#   scripts/test.sh --quick        only the quick tests, which need neither Docker nor root
#   scripts/test.sh --ci           what .ci/run adds: slower tests, a real one for each promise, the data of all releases
#   scripts/test.sh --system       the other tests with Docker, real timers, compilers or the previous release; costly repeats
#   scripts/test.sh --old-runs     the tests of the API and the pages, with every finished run archived at once
#   scripts/test.sh ARGUMENT...    what these arguments of `cargo nextest run` select, such as -E 'package(forge)'.
#                                  After a suite, they select within it
#
# Installs the tools that the suite needs: Debian packages with apt-get, cargo-nextest, sccache and Go with micromamba,
# and axe-core with npm. If the suite needs Docker, starts an engine and builds the local images. Prints how long each
# phase took, and writes each test's processor time to target/test-times/SUITE.txt.
# Does not install Rust: you choose how to install that. scripts/lib/skips.sh lists the tests that are skipped on
# a machine that cannot run them.
#
# Environment:
#   TROUPE_BUILD_CACHE   folder of build results shared by all clones (default: troupe in XDG_CACHE_HOME,
#                        or in ~/.cache)
#   TROUPE_CORPORA       folder of external test data (default ../shared/corpora, next to the repository). Tests
#                        that need it are skipped if it is missing
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
readonly ROOT PROGRAM=test
cd "$ROOT"
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh
# shellcheck source=scripts/lib/target.sh
source scripts/lib/target.sh
# shellcheck source=scripts/lib/skips.sh
source scripts/lib/skips.sh
# shellcheck source=scripts/lib/suites.sh
source scripts/lib/suites.sh

# Empty if the arguments select the tests.
SUITE=''
# A run of only some tests must not replace the times of a whole suite.
TIMES_NAME=selected
needs_docker() { [[ $SUITE != quick && $SUITE != old-runs ]]; }
needs_more_tools() { [[ $SUITE != quick && $SUITE != standard ]]; }
needs_everything() { [[ $SUITE == system || -z $SUITE ]]; }

# --- installing and building --------------------------------------------------------------------------------

packages_for_tests() {
    missing_packages cc:gcc git:git curl:curl busybox:busybox-static jq:jq openssl:openssl perl:perl \
        ssh:openssh-client
    if needs_docker; then missing_packages docker:docker.io dockerd:docker.io iptables:iptables; fi
    if needs_more_tools; then
        missing_packages promtool:prometheus ccache:ccache tmux:tmux ip:iproute2 sshd:openssh-server git-lfs:git-lfs \
            node:nodejs npm:npm
    fi
    if needs_docker && needs_more_tools; then
        compgen -G '/usr/share/python-wheels/pip-*.whl' >/dev/null || printf '%s\n' python3-pip-whl
        missing_packages dpkg-shlibdeps:dpkg-dev strip:binutils chromium:chromium chromedriver:chromium-driver \
            systemd-analyze:systemd
    fi
    # gcc only recommends the C headers and libraries, and without them nothing links.
    [[ -e /usr/include/stdlib.h ]] || printf '%s\n' libc6-dev
}

# Without micromamba, the tests that need the program are skipped. Arguments: PROGRAM PACKAGE
install_from_conda() {
    local prefix=${TROUPE_BUILD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/troupe}/$1
    if [[ ! -x $prefix/only/$1 ]]; then
        on_path micromamba || { say "continuing without $1: install a recent one, or micromamba"; return 0; }
        say "installing $1 with micromamba"
        rm -rf "$prefix"
        micromamba create -q -y -p "$prefix" -c conda-forge "$2" ||
            die "micromamba could not install $1; its output is above" "to do: install it, then run this again"
        # Keeps the programs of its dependencies off the PATH.
        mkdir "$prefix/only" && ln -s "../bin/$1" "$prefix/only/"
    fi
    PATH=$prefix/only:$PATH
}

# The tests start their own sshd on loopback. Debian's package would also open port 22 of this machine.
disable_ssh_service() {
    if on_path sshd || ! is_root || ! on_path apt-get; then return 0; fi
    say "creating /etc/ssh/sshd_not_to_be_run, so that installing sshd starts no service"
    mkdir -p /etc/ssh && touch /etc/ssh/sshd_not_to_be_run
}

# The tests start their own Prometheus. The package's service would listen on all addresses, without a password.
disable_prometheus_service() {
    if on_path promtool || ! is_root || ! on_path apt-get || [[ ! -d /run/systemd/system ]]; then return 0; fi
    say "masking prometheus.service, so that installing Prometheus starts no service"
    systemctl mask --quiet prometheus.service
}

install_missing() {
    local packages
    find_rust
    mapfile -t packages < <(packages_for_tests | sort -u)
    if needs_more_tools; then
        disable_ssh_service
        disable_prometheus_service
    fi
    install_packages "${packages[@]}"
    scripts/dev/cargo-tool.sh nextest

    if needs_more_tools; then
        scripts/dev/axe-core.sh >/dev/null
        scripts/dev/bucket-server.sh moto
        scripts/dev/bucket-server.sh azurite
    fi

    if needs_everything; then
        # Debian 12 has an sccache without WebDAV, and a Go without GOCACHEPROG.
        has_sccache || install_from_conda sccache sccache
        has_go || install_from_conda go 'go-nocgo>=1.24'
    fi
}

# The cache only saves time, so a failure is not an error.
take_cached_libraries() { scripts/dev/library-cache.sh take || say "continuing without cached libraries"; }
cache_libraries() { scripts/dev/library-cache.sh keep || say "continuing without caching the libraries"; }

bring_docker_up() {
    scripts/dev/docker-up.sh
    scripts/base-image.sh busybox
    if needs_more_tools; then scripts/base-image.sh engine registry runner-small sshd; fi
}

# --- running ------------------------------------------------------------------------------------------------

run() { cargo nextest run --workspace --profile ci "$@"; }

# Copies nextest's output, but of the lines about passed tests only one in ten seconds. Each has the count so far.
thin_out_passes() {
    local line shown=$SECONDS
    while IFS= read -r line || [[ -n $line ]]; do
        if [[ $line == '        PASS ['* ]]; then
            ((SECONDS - shown >= 10)) || continue
            shown=$SECONDS
        fi
        printf '%s\n' "$line"
    done
}

# On a terminal, nextest draws its own progress bar.
run_with_progress() {
    if [[ -t 2 ]]; then
        run "$@"
    else
        CARGO_TERM_COLOR=never NEXTEST_STATUS_LEVEL=pass run "$@" 2>&1 | thin_out_passes
    fi
}

run_all_but_skipped() {
    local arguments=("$@") name
    # A second -E would not do: nextest runs what any of its filters matches.
    [[ " $* " == *" -- "* ]] || arguments+=(--)
    list_skips
    for name in "${SKIPPED_TESTS[@]}"; do arguments+=(--skip "$name"); done

    TIMES_FILE=$(realpath -m "${CARGO_TARGET_DIR:-target}/test-times/$TIMES_NAME.txt")
    install -D -m 0644 /dev/null "$TIMES_FILE"
    TROUPE_TEST_TIMES=$TIMES_FILE run_with_progress "${arguments[@]}"
}

print_costliest_tests() {
    [[ -s ${TIMES_FILE:-} ]] || return 0
    say "these tests took the most processor time; $TIMES_FILE lists all"
    awk '{ printf "%8.1f s  %s %s\n", $1 + $2, $3, $4 }' "$TIMES_FILE" | sort -rn | sed -n 1,3p
}

# Sets ARGUMENTS to the given ones, with each of their filters limited to a suite. Arguments: SUITE_FILTER ARGUMENT...
select_within() {
    local suite=$1 wanted=''
    ARGUMENTS=()
    while shift && [[ $# -gt 0 ]]; do
        case $1 in
        -E | --filterset) wanted+=" or (${2:?give a filter after $1})" && shift ;;
        --filterset=*) wanted+=" or (${1#*=})" ;;
        -E*) wanted+=" or (${1#-E})" ;;
        *) ARGUMENTS+=("$1") ;;
        esac
    done
    ARGUMENTS=(-E "($suite)${wanted:+ and (${wanted# or })}" "${ARGUMENTS[@]}")
}

# --- phases -------------------------------------------------------------------------------------------------

finish() {
    local status=$? reason
    print_costliest_tests
    print_times
    for reason in "${SKIP_REASONS[@]}"; do say "$reason"; done
    if [[ $PHASE == finished && $status -eq 0 ]]; then
        say "all ${SUITE:-selected} tests${SKIP_REASONS[0]:+ that this machine can run} passed in $SECONDS s"
    else
        say "failed or interrupted in '$PHASE', after $SECONDS s"
    fi
}

main() {
    case ${1:-} in -h | --help) usage; return 0 ;; esac

    local first=${1:---standard} filter
    if [[ $first == --* ]] && filter=$(suite_filter "${first#--}"); then
        SUITE=${first#--}
        [[ $# -gt 1 ]] || TIMES_NAME=$SUITE
        select_within "$filter" "${@:2}"
        set -- "${ARGUMENTS[@]}"
    fi
    [[ $SUITE != old-runs ]] || export TROUPE_TEST_OLD_RUNS=1
    trap finish EXIT
    phase "install missing tools" install_missing
    if needs_docker; then phase "docker and base image" bring_docker_up; fi
    phase "use cached libraries" take_cached_libraries
    phase "build the tests" run --no-run "$@"
    phase "cache the libraries" cache_libraries
    phase "run the tests" run_all_but_skipped "$@"
    PHASE=finished
}

main "$@"
