#!/usr/bin/env bash
# Tests scripts/install.sh with releases in folders, whose programs are scripts. Installs no package: for that, and
# for downloads, see scripts/dev/test-release.sh.
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=test-installer INSTALLER=$ROOT/scripts/install.sh
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"

WORK=$(mktemp -d)
readonly WORK BIN="$WORK/my programs"
trap 'rm -rf "$WORK"' EXIT
cd "$WORK"
unset TROUPE_RELEASE

# Lets variables describe the machine.
# shellcheck disable=SC2016 # The scripts expand them.
imitate_machine() {
    mkdir tools tmp
    printf '%s\n' '#!/bin/sh' 'case $1 in -s) echo "${KERNEL:-Linux}" ;; *) echo "${CPU:-x86_64}" ;; esac' >tools/uname
    printf '%s\n' '#!/bin/sh' 'case $1 in LONG_BIT) echo "${BITS:-64}" ;; *) echo "${LIBC:-glibc 2.28}" | grep glibc ;; esac' >tools/getconf
    chmod +x tools/*
    export PATH=$WORK/tools:$PATH TMPDIR=$WORK/tmp
}

write_checksums() { (cd "$1" && sha256sum troupe* >SHA256SUMS); }

# Arguments: VERSION
make_release() {
    local file
    mkdir "$1"
    for file in "troupe_$1"_{amd64,arm64}{,.deb} troupe-client-macos-{x64,arm64}; do
        printf '%s\n' '#!/bin/sh' "echo troupe $1 $file" >"$1/$file"
    done
    write_checksums "$1"
}

run_installer() { sh -s -- --bin-dir "$BIN" "$@" <"$INSTALLER" >output 2>&1; }
list_files() { find "$BIN" tmp -type f -exec sha256sum {} +; }

# Arguments: EXPECTED-FILE OPTION...
installs() {
    run_installer "${@:2}" || die "cannot install $1" "$(<output)"
    [[ $("$BIN/troupe") == *" $1" ]] || die "expected $1, but found $("$BIN/troupe")"
}

# Arguments: EXPECTED-ERROR OPTION...
refuses() {
    local before
    before=$(list_files)
    if run_installer "${@:2}" || ! grep -q "error: $1" output; then die "expected the error '$1'" "$(<output)"; fi
    [[ $(list_files) == "$before" ]] || die "files have changed despite the error '$1'"
}

check_machines() {
    CPU=aarch64 installs troupe_0.9.0_arm64 --from 0.9.0
    KERNEL=Darwin CPU=arm64 LIBC=none installs troupe-client-macos-arm64 --from 0.9.0/
    KERNEL=Darwin installs troupe-client-macos-x64 --from "file://$WORK/0.9.0"
    TROUPE_RELEASE=0.9.0 installs troupe_0.9.0_amd64
    CPU=riscv64 refuses 'cannot install on 64-bit riscv64' --from 0.9.0
    CPU=aarch64 BITS=32 refuses 'cannot install on 32-bit' --from 0.9.0
    KERNEL=FreeBSD refuses 'cannot install on FreeBSD' --from 0.9.0
    LIBC='glibc 2.9' refuses 'cannot install without glibc' --from 0.9.0
    LIBC=musl refuses 'cannot install without glibc' --from 0.9.0
}

check_upgrades() {
    refuses 'cannot skip from 0.9.0' --from 0.11.0-rc.1
    installs troupe_0.10.2_amd64 --from 0.10.2
    installs troupe_0.11.0-rc.1_amd64 --from 0.11.0-rc.1
    installs troupe_1.0.0_amd64 --from 1.0.0
    refuses 'cannot go back' --from 0.10.2
    installs troupe_0.9.0_amd64 --from 0.9.0 --force
}

check_spellings() {
    installs troupe_0.10.2_amd64 --from=0.10.2/install.sh
    sed -i 's/$/\r/; 1s/^/\xef\xbb\xbf/' 0.9.0/SHA256SUMS
    installs troupe_0.9.0_amd64 --from 0.9.0 --force
}

check_partial_script() {
    local missing
    for missing in 2 3 15 20 1000 5000; do
        head -c "-$missing" "$INSTALLER" | sh -s -- --help >output 2>&1 || true
        ! grep -E '^(Usage|install):' output || die "the script runs without its last $missing bytes"
    done
}

check_bad_input() {
    refuses 'cannot tell where'
    refuses 'expected a value' --from
    refuses 'unknown option' --form 0.10.2
    refuses 'cannot get nowhere/SHA256SUMS' --from nowhere
    echo 'exit 1' >>0.10.2/troupe_0.10.2_amd64
    refuses 'refusing troupe_0.10.2_amd64' --from 0.10.2 --force
    write_checksums 0.10.2
    refuses 'cannot install troupe_0.10.2_amd64' --from 0.10.2
    sed -i '/amd64$/d' 0.10.2/SHA256SUMS
    refuses 'cannot find troupe_0.10.2_amd64' --from 0.10.2
    echo '<title>Sign in</title>' >0.10.2/SHA256SUMS
    refuses 'cannot find a release' --from 0.10.2
}

imitate_machine
for version in 0.9.0 0.10.2 0.11.0-rc.1 1.0.0; do make_release "$version"; done
check_machines
check_upgrades
check_spellings
check_partial_script
check_bad_input
say "passed"
