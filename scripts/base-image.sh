#!/usr/bin/env bash
# Builds the local base images without an image registry.
#
#   scripts/base-image.sh [busybox|debian|runner|engine|registry]...      (default: busybox)
#
#   busybox   troupe/busybox:local   sh and small tools from Debian's busybox-static; takes a second
#   debian    troupe/debian:local    minimal Debian with git, gcc, make and bash, built with debootstrap;
#                                    takes minutes and needs root
#   runner    troupe/runner:local    the debian image with the tools that workflows expect of GitHub's Ubuntu
#                                    runners; config/package/runner.Dockerfile lists them
#   engine    troupe/engine:local    busybox with this machine's own Docker engine, for `runner.engine_image`
#   registry  troupe/registry:local  busybox with Debian's docker-registry, for tests that push images
#
# An image that exists is kept; REBUILD=1 builds it again. The result of debootstrap is kept as a tarball
# under .images/, so that it need not be downloaded again if Docker loses its images.
#
# Environment:
#   REBUILD=1            build the image even if it exists
#   TROUPE_DEBIAN_MIRROR package source for debootstrap (default: the one that apt uses here)
#   TROUPE_DEBIAN_SUITE  Debian release (default: bookworm)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
readonly ROOT
readonly CACHE=$ROOT/.images
readonly SUITE=${TROUPE_DEBIAN_SUITE:-bookworm}
readonly DEBIAN_PACKAGES=bash,ca-certificates,gcc,git,libc6-dev,make
readonly SEARCH_PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin

WORK=$(mktemp -d)
readonly WORK
trap 'rm -rf --one-file-system "$WORK"' EXIT

say() { printf 'base-image: %s\n' "$*"; }
die() {
    printf 'base-image: error: %s\n' "$1" >&2
    shift
    printf '            %s\n' "$@" >&2
    exit 1
}

on_path() { command -v "$1" >/dev/null 2>&1; }

# Runs a command without output. Prints the end of its output if it fails.
quietly() {
    local log=$WORK/quietly.log
    "$@" >"$log" 2>&1 </dev/null && return 0
    tail -n 20 "$log" >&2
    return 1
}

# Unpacks a Debian package into a directory, without installing it. Arguments: PACKAGE DIR
unpack_package() {
    local package=$1 downloads=$WORK/$1
    on_path apt-get || die "cannot download the package $package: apt-get is missing" \
        "to do: run this on Debian or a system derived from it"
    mkdir "$downloads"
    # On a fresh machine the package lists are empty until the first update.
    if ! (cd "$downloads" && apt-get download "$package") >"$WORK/quietly.log" 2>&1; then
        if [[ $(id -u) -ne 0 ]]; then
            tail -n 3 "$WORK/quietly.log" >&2
            unreachable "apt-get could not download $package"
        fi
        quietly apt-get update || unreachable "apt-get update failed"
        (cd "$downloads" && quietly apt-get download "$package") || unreachable "apt-get could not download $package"
    fi
    dpkg-deb -x "$downloads"/*.deb "$2"
}

unreachable() {
    die "$1" \
        "the package source of this machine (see /etc/apt) may be unreachable; the end of the output is above" \
        "to do: check the network or the proxy settings, then run this again"
}

have_image() { docker image inspect "$1" >/dev/null 2>&1; }

# Packs a root file system reproducibly: equal content gives equal bytes.
pack() { tar --format=gnu --sort=name --mtime=@0 --numeric-owner -C "$1" -cf - .; }

say_built() { say "built $1 ($(docker image inspect --format '{{.Size}}' "$1" | awk '{printf "%.1f MB", $1 / 1e6}'))"; }

# Creates an image from a tar archive on the standard input. Arguments: NAME COMMAND [ARGUMENT]...
import_image() {
    local name=$1 command
    shift
    printf -v command '"%s",' "$@"
    docker import --change "ENV PATH=$SEARCH_PATH" --change 'WORKDIR /' --change "CMD [${command%,}]" - "$name" >/dev/null
    say_built "$name"
}

# --- busybox ------------------------------------------------------------------------------------------------

# Prints the path of a statically linked busybox: the installed one, or one extracted from the Debian package.
find_busybox() {
    local installed
    installed=$(dpkg -L busybox-static 2>/dev/null | grep -m1 '/bin/busybox$' || true)
    if [[ -n $installed && -x $installed ]]; then
        printf '%s' "$installed"
        return 0
    fi
    unpack_package busybox-static "$WORK/unpacked"
    find "$WORK/unpacked" -type f -path '*/bin/busybox' -print -quit
}

# Creates a root file system with busybox in a directory. Arguments: DIR
busybox_rootfs() {
    local busybox rootfs=$1 applet
    busybox=$(find_busybox)
    [[ -n $busybox ]] || die "the package busybox-static contains no busybox" "to do: check dpkg -L busybox-static"
    mkdir -p "$rootfs"/{bin,dev,etc,home,proc,root,run,sys,tmp,usr,var/tmp}
    chmod 0700 "$rootfs/root"
    chmod 1777 "$rootfs/tmp" "$rootfs/var/tmp"
    ln -s bin "$rootfs/sbin"
    ln -s ../bin "$rootfs/usr/bin"
    ln -s ../bin "$rootfs/usr/sbin"
    install -m 0755 "$busybox" "$rootfs/bin/busybox"
    while read -r applet; do
        [[ $applet == busybox ]] || ln -s busybox "$rootfs/bin/$applet"
    done < <("$busybox" --list)

    printf '%s\n' 'root:x:0:0:root:/root:/bin/sh' 'nobody:x:65534:65534:nobody:/home:/bin/false' >"$rootfs/etc/passwd"
    printf '%s\n' 'root:x:0:' 'nogroup:x:65534:' >"$rootfs/etc/group"
    printf '%s\n' 'passwd: files' 'group: files' 'hosts: files dns' >"$rootfs/etc/nsswitch.conf"
}

make_busybox() {
    busybox_rootfs "$WORK/busybox"
    pack "$WORK/busybox" | import_image troupe/busybox:local /bin/sh
}

# --- engine and registry ------------------------------------------------------------------------------------

# Copies programs into a root file system, with the libraries that they need. Arguments: ROOTFS PROGRAM...
copy_programs() {
    local rootfs=$1 program
    shift
    mkdir -p "$rootfs/usr/local/bin"
    for program in "$@"; do
        install -m 0755 "$(readlink -f "$program")" "$rootfs/usr/local/bin/$(basename "$program")"
        copy_libraries "$rootfs" "$program"
    done
}

# Arguments: ROOTFS FILE
copy_libraries() {
    local library
    # A program that is linked statically needs none.
    { ldd "$2" 2>/dev/null || true; } | sed -n 's|^[^/]*\(/[^ ]*\).*|\1|p' | while read -r library; do
        [[ -e $1$library ]] || install -D -m 0755 "$(readlink -f "$library")" "$1$library"
    done
}

make_engine() {
    local rootfs=$WORK/engine plugins modules module programs=() name
    for name in dockerd containerd containerd-shim-runc-v2 runc docker-init docker-proxy docker iptables ip6tables; do
        programs+=("$(command -v "$name")") || die "this machine's Docker engine has no $name on the PATH" \
            "to do: run scripts/dev/docker-up.sh first"
    done
    # A newer client without buildx cannot use BuildKit, but the distribution's can. The later program wins.
    if ! docker buildx version >/dev/null 2>&1 && [[ -x /usr/bin/docker ]]; then programs+=(/usr/bin/docker); fi
    busybox_rootfs "$rootfs"
    copy_programs "$rootfs" "${programs[@]}"
    # Commands such as `docker compose`, if this machine has them.
    plugins=$rootfs/usr/local/libexec/docker/cli-plugins
    mkdir -p "$plugins"
    find /usr/{local/,}{lib,libexec}/docker/cli-plugins -type f -exec cp {} "$plugins" \; 2>/dev/null || true
    modules=$(find /usr/lib /lib -type d -name xtables -print -quit)
    for module in "$modules"/*.so; do
        install -D -m 0644 "$module" "$rootfs$module"
        copy_libraries "$rootfs" "$module"
    done
    install -D -m 0644 /etc/ssl/certs/ca-certificates.crt "$rootfs/etc/ssl/certs/ca-certificates.crt"
    pack "$rootfs" | import_image troupe/engine:local dockerd
}

make_registry() {
    local rootfs=$WORK/registry
    busybox_rootfs "$rootfs"
    unpack_package docker-registry "$WORK/docker-registry-files"
    copy_programs "$rootfs" "$WORK/docker-registry-files/usr/bin/docker-registry"
    printf '%s\n' 'version: 0.1' 'storage: { filesystem: { rootdirectory: /var/lib/registry } }' 'http: { addr: ":5000" }' \
        >"$rootfs/etc/registry.yml"
    pack "$rootfs" | import_image troupe/registry:local docker-registry serve /etc/registry.yml
}

# --- debian -------------------------------------------------------------------------------------------------

# Prints the package source configured for apt, so that a local mirror or proxy is used. Prints nothing if
# there is none.
apt_mirror() {
    # apt expands the $(), not the shell.
    # shellcheck disable=SC2016
    apt-get indextargets --format '$(RELEASE) $(SITE)' 'Created-By: Packages' 2>/dev/null |
        awk -v suite="$SUITE" '$1 == suite || $1 == "stable" || $1 == "oldstable" { print $2; exit }'
}

# Prints the sources of the release's updates that are configured for apt. debootstrap knows only the release.
apt_updates() {
    # shellcheck disable=SC2016
    apt-get indextargets --format 'deb $(SITE) $(RELEASE) main' 'Created-By: Packages' 2>/dev/null |
        awk -v suite="$SUITE" '$3 == suite "-updates" || $3 == suite "-security"' | sort -u
}

bootstrap_debian() {
    local tarball=$1 mirror rootfs=$WORK/debian
    [[ $(id -u) -eq 0 ]] || die "debootstrap needs root, but this user is $(id -un)" "to do: run this script as root"
    if ! on_path debootstrap; then
        on_path apt-get || die "debootstrap is not installed, and apt-get is missing to install it" \
            "to do: run this on Debian or a system derived from it"
        say "installing debootstrap with apt-get"
        quietly apt-get update || unreachable "apt-get update failed"
        DEBIAN_FRONTEND=noninteractive quietly apt-get install -y --no-install-recommends debootstrap ||
            unreachable "apt-get could not install debootstrap"
    fi
    mirror=${TROUPE_DEBIAN_MIRROR:-$(apt_mirror)}
    say "running debootstrap for $SUITE from ${mirror:-its default source}; this takes minutes"
    # Without a mirror the argument must be left out altogether: debootstrap then uses its default source.
    quietly debootstrap --variant=minbase --include="$DEBIAN_PACKAGES" "$SUITE" "$rootfs" ${mirror:+"$mirror"} ||
        unreachable "debootstrap failed"
    apt_updates >>"$rootfs/etc/apt/sources.list"
    rm -rf "$rootfs"/var/cache/apt/archives/*.deb "$rootfs"/var/lib/apt/lists/* "$rootfs"/var/log/*.log
    mkdir -p "$CACHE"
    # Rename it only when it is complete, so that a later run never uses a partial tarball.
    pack "$rootfs" >"$tarball.part"
    mv "$tarball.part" "$tarball"
}

make_debian() {
    local tarball=$CACHE/debian-$SUITE.tar
    [[ -s $tarball && -z ${REBUILD:-} ]] || bootstrap_debian "$tarball"
    import_image troupe/debian:local /bin/bash <"$tarball"
}

# --- runner -------------------------------------------------------------------------------------------------

make_runner() {
    local package=$ROOT/config/package
    have_image troupe/debian:local || make_debian
    have_image troupe/engine:local || make_engine
    say "installing the packages of troupe/runner:local; this takes minutes"
    # The package source may be reachable from this machine's own network only, or through its proxy.
    quietly docker build ${REBUILD:+--no-cache} --network host --build-arg http_proxy --build-arg https_proxy \
        --build-arg BASE=troupe/debian:local --build-arg DOCKER=troupe/engine:local --tag troupe/runner:local --file "$package/runner.Dockerfile" "$package" ||
        unreachable "docker build failed"
    say_built troupe/runner:local
}

# --- main ---------------------------------------------------------------------------------------------------

main() {
    on_path docker || die "the docker command is missing" "to do: run scripts/dev/docker-up.sh first"
    quietly docker info || die "no Docker engine answers; the output of docker info is above" \
        "to do: run scripts/dev/docker-up.sh first"

    [[ $# -gt 0 ]] || set -- busybox
    local kind
    for kind in "$@"; do
        case $kind in
            busybox | debian | runner | engine | registry) ;;
            *) die "unknown image '$kind'" "to do: choose busybox, debian, runner, engine or registry" ;;
        esac
        if [[ -z ${REBUILD:-} ]] && have_image "troupe/$kind:local"; then
            say "troupe/$kind:local exists"
        else
            "make_$kind"
        fi
    done
}

main "$@"
