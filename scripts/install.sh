#!/bin/sh
# Installs or upgrades Troupe from a release. `sh install.sh --help` lists the options.
#
# Only the last line runs anything, so a download that breaks off changes nothing.
set -eu

# A release's copy of this script has that release's address here.
OWN_RELEASE=''

usage() {
    cat <<'END'
Install or upgrade Troupe

Usage: curl -fsSL RELEASE/install.sh | sudo sh -s -- [OPTIONS]

Options:
  --from ADDRESS  URL or folder with the release's files [default: TROUPE_RELEASE, or this script's release]
  --bin-dir DIR   Install only the program, into DIR, instead of a package; needs no root
  --no-docker     Do not install Docker with apt, even if the machine has no engine
  --force         Go back to an older release, or skip one
END
}

say() { printf 'install: %s\n' "$*"; }
warn() { say "warning: $*" >&2; }
on_path() { command -v "$1" >/dev/null 2>&1; }
has_engine() { on_path docker || on_path dockerd || on_path podman; }

# Arguments: ERROR HINT
die() {
    printf 'install: error: %s\nhint: %s\n' "$1" "$2" >&2
    exit 1
}

read_options() {
    FROM=${TROUPE_RELEASE:-$OWN_RELEASE} BIN_DIR='' WANTS_DOCKER=true FORCE=false
    while [ $# -gt 0 ]; do
        case $1 in
        --from | --bin-dir)
            [ -n "${2:-}" ] || die "expected a value after $1" "see --help"
            if [ "$1" = --from ]; then FROM=$2; else BIN_DIR=$2; fi
            shift
            ;;
        --from=?*) FROM=${1#*=} ;;
        --bin-dir=?*) BIN_DIR=${1#*=} ;;
        --no-docker) WANTS_DOCKER=false ;;
        --force) FORCE=true ;;
        -h | --help) usage && exit ;;
        *) die "unknown option '$1'" "see --help" ;;
        esac
        shift
    done
    [ -n "$FROM" ] || die "cannot tell where the release is" "give its URL or folder with --from"
    FROM=${FROM%/install.sh}
    FROM=${FROM%/}
    # The address of a private release may contain a password.
    SHOWN_FROM=$(printf '%s\n' "$FROM" | sed 's|://[^/]*@|://|')
    case $FROM in http://*) warn "anybody on the way to $SHOWN_FROM can replace the files and their checksums" ;; esac
}

# Prints a version such as 0.5.1 as a number that can be compared, such as 5001.
version_number() { echo "$1" | awk -F . '{ printf "%d\n", $1 * 1000000 + $2 * 1000 + $3 }'; }

# Sets SYSTEM and ARCH.
identify_machine() {
    SYSTEM=$(uname -s)
    case $SYSTEM in
    Linux)
        glibc=$(getconf GNU_LIBC_VERSION 2>/dev/null) || glibc=none
        [ "$(version_number "${glibc#glibc }")" -ge "$(version_number 2.28)" ] ||
            die "cannot install without glibc 2.28 or newer; this machine has $glibc" "use the release's container image"
        ;;
    Darwin) ;;
    *) die "cannot install on $SYSTEM" "nodes need Linux; for Windows, the release has troupe-client-windows-x64.exe" ;;
    esac
    # A 64-bit kernel may run a 32-bit system, as on a Raspberry Pi.
    machine="$(getconf LONG_BIT)-bit $(uname -m)"
    case $machine in
    '64-bit x86_64') ARCH=amd64 ;;
    '64-bit aarch64' | '64-bit arm64') ARCH=arm64 ;;
    *) die "cannot install on $machine" "releases are for 64-bit x86 and Arm; for others, build from source" ;;
    esac
}

# Sets METHOD, and TARGET to the path of the installed program.
choose_method() {
    METHOD=copy
    if [ -z "$BIN_DIR" ] && [ "$SYSTEM" = Linux ]; then
        if [ -e /etc/debian_version ]; then
            METHOD=apt
        elif on_path dnf; then
            METHOD=dnf
        elif on_path zypper; then
            METHOD=zypper
        fi
    fi
    if [ "$METHOD" = copy ]; then
        BIN_DIR=${BIN_DIR:-/usr/local/bin}
        { mkdir -p "$BIN_DIR" && [ -w "$BIN_DIR" ]; } || die "cannot write to $BIN_DIR" "use sudo, or another --bin-dir"
        TARGET=${BIN_DIR%/}/troupe
        [ ! -d "$TARGET" ] || die "cannot replace the folder $TARGET" "use another --bin-dir"
    else
        [ "$(id -u)" = 0 ] || die "cannot install a package without root" "use sudo, or --bin-dir ~/.local/bin"
        TARGET=/usr/bin/troupe
    fi
}

# Gets a file of the release into WORK. Arguments: NAME
download() {
    case $FROM in
    http://* | https://*)
        on_path curl || die "cannot download without curl" "install it, or give a folder with --from"
        curl --fail --silent --show-error --location --proto-redir "=https,${FROM%%:*}" --retry 3 \
            --connect-timeout 30 --speed-time 60 --output "$WORK/$1" "$FROM/$1" ||
            die "cannot get $SHOWN_FROM/$1" \
                "give the address of the files, such as .../releases/download/TAG; behind a proxy, use sudo --preserve-env=https_proxy"
        ;;
    *) cp "${FROM#file://}/$1" "$WORK/$1" || die "cannot get $SHOWN_FROM/$1" "download $1 into that folder, or give a URL with https://" ;;
    esac
}

# Sets VERSION, FILE and CHECKSUM.
choose_file() {
    download SHA256SUMS
    # The file may have passed through an editor on Windows.
    LC_ALL=C tr -d '\r\357\273\277' <"$WORK/SHA256SUMS" >"$WORK/checksums"
    VERSION=$(sed -n 's/^[0-9a-f]*  troupe_\([0-9][0-9A-Za-z.-]*\)_a..64$/\1/p' "$WORK/checksums" | head -n 1)
    [ -n "$VERSION" ] || die "cannot find a release in $SHOWN_FROM/SHA256SUMS" "check the address, and that it needs no sign-in"
    case $SYSTEM-$METHOD-$ARCH in
    Darwin-*-amd64) FILE=troupe-client-macos-x64 ;;
    Darwin-*-arm64) FILE=troupe-client-macos-arm64 ;;
    *-copy-*) FILE=troupe_${VERSION}_$ARCH ;;
    *-apt-*) FILE=troupe_${VERSION}_$ARCH.deb ;;
    *) FILE=troupe_${VERSION}_$ARCH.rpm ;;
    esac
    CHECKSUM=$(awk -v file="$FILE" '$2 == file { print $1 }' "$WORK/checksums")
    [ -n "$CHECKSUM" ] || die "cannot find $FILE in the release" "choose another release, or build from source"
}

# Refuses a change of version after which a node may not work. Sets OLD_VERSION, which is empty on a new machine.
check_version() {
    OLD_VERSION=$("$TARGET" --version 2>/dev/null | awk '{ print $2; exit }')
    if [ -z "$OLD_VERSION" ] || [ "$SYSTEM" != Linux ] || $FORCE; then return; fi
    old=$(version_number "$OLD_VERSION")
    new=$(version_number "$VERSION")
    [ "$new" -ge "$old" ] || die "cannot go back from $OLD_VERSION to $VERSION, which may not read the node's data" \
        "read \"Go back\" on the manual's page Upgrade, then add --force"
    # The numbers cannot tell which release comes last before a new major one.
    [ $((new / 1000 - old / 1000)) -le 1 ] || [ $((new / 1000)) -eq $(((old / 1000000 + 1) * 1000)) ] ||
        die "cannot skip from $OLD_VERSION to $VERSION, because only consecutive releases work together" \
            "install each release in turn, or stop all nodes and add --force"
}

verify() {
    found=$(if on_path sha256sum; then sha256sum; else shasum -a 256; fi <"$WORK/$FILE")
    [ "${found%% *}" = "$CHECKSUM" ] || die "refusing $FILE: its SHA-256 is ${found%% *}, but should be $CHECKSUM" \
        "nothing was installed; try again, and if it fails again, tell whoever publishes the release"
}

# A new machine often runs its first updates at this time, and apt does not wait for the lock of its lists.
update_apt_lists() {
    for _ in $(seq 30); do
        LC_ALL=C apt-get -qq update 2>"$WORK/errors" || true
        grep -q 'Could not get lock' "$WORK/errors" || break
        say "waiting for another apt"
        sleep 4
    done
    # The lists that apt has may be enough.
    cat "$WORK/errors" >&2
}

# Warns if apt lacks the package, as on a machine without a mirror. Arguments: PACKAGE
apt_offers() {
    LC_ALL=C apt-cache policy "$1" | grep -q 'Candidate: [0-9]' && return
    warn "cannot find the package $1; install it later, and check with 'troupe doctor'"
    return 1
}

install_with_apt() {
    # apt reads the file as a user of its own.
    chmod a+rX "$WORK" "$WORK/$FILE"
    set -- "$WORK/$FILE"
    if [ -z "$OLD_VERSION" ]; then
        update_apt_lists
        # The package's recommendation would put Docker beside an engine from another source.
        if ! on_path iptables && apt_offers iptables; then set -- "$@" iptables; fi
        if ! on_path ssh && apt_offers openssh-client; then set -- "$@" openssh-client; fi
        if $WANTS_DOCKER && ! has_engine && apt_offers docker.io; then
            say "also installing the distribution's Docker, because this machine has no engine"
            set -- "$@" docker.io apparmor
            # Since Debian 13, the client is a package of its own.
            if LC_ALL=C apt-cache depends docker.io | grep -q 'Recommends: docker-cli'; then set -- "$@" docker-cli; fi
        fi
    fi
    if $FORCE; then set -- --allow-downgrades "$@"; fi
    # needrestart would otherwise restart other services.
    DEBIAN_FRONTEND=noninteractive NEEDRESTART_MODE=l apt-get -q --yes --no-remove --no-install-recommends \
        -o DPkg::Lock::Timeout=300 -o DPkg::Options::=--force-confold install "$@"
}

install_with_dnf() { dnf --assumeyes install "$WORK/$FILE"; }
install_with_zypper() { zypper --non-interactive install --allow-unsigned-rpm --oldpackage "$WORK/$FILE"; }

# Renaming replaces a running program too, and never leaves half of one.
install_with_copy() {
    STAGED=$TARGET.new.$$
    cp "$WORK/$FILE" "$STAGED" && chmod 0755 "$STAGED" && "$STAGED" --version >/dev/null && mv -f "$STAGED" "$TARGET"
}

report() {
    installed=$("$TARGET" --version) || die "cannot start $TARGET" "the reason is above"
    say "installed $installed as $TARGET"
    first=$(command -v troupe) || warn "${TARGET%/*} is not on the PATH"
    # shellcheck disable=SC3013 # Every shell has -ef.
    [ -z "$first" ] || [ "$first" -ef "$TARGET" ] || warn "$first comes first on the PATH; remove it"
    if [ "$SYSTEM" != Linux ]; then
        say "next: troupe login URL"
    elif [ -z "$OLD_VERSION" ]; then
        has_engine || warn "a node needs a Docker engine to run containers, and this machine has none"
        on_path git || warn "a node needs git, and this machine has none"
        # sudo has a PATH of its own.
        if [ "$METHOD" = copy ]; then program=$TARGET; else program=troupe; fi
        say "next: 'sudo $program init' on the first machine, and 'sudo $program join TOKEN' on each other one"
    elif [ "$OLD_VERSION" != "$VERSION" ]; then
        [ "$METHOD" != copy ] || say "a running node stays at $OLD_VERSION until you restart it"
        say "next: check 'troupe health' before you upgrade another node"
    else
        say "this machine had $VERSION already"
    fi
}

install_troupe() {
    PATH=$PATH:/usr/sbin:/sbin
    read_options "$@"
    identify_machine
    choose_method
    WORK=$(mktemp -d) STAGED=''
    trap 'rm -rf "$WORK" ${STAGED:+"$STAGED"}' EXIT
    trap 'exit 1' HUP INT TERM
    choose_file
    check_version
    say "getting $SHOWN_FROM/$FILE"
    download "$FILE"
    verify
    "install_with_$METHOD" || die "cannot install $FILE" "the reason is above; mend it, and run this again"
    report
}

# The braces keep a part of this line from running. The standard input may be this script.
{ install_troupe "$@" </dev/null; }
