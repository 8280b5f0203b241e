#!/usr/bin/env bash
# Builds the local base images without an image registry.
#
#   scripts/base-image.sh [busybox|debian|debian13|runner|runner-small|sshd|engine|registry]...      (default: busybox)
#
# Each is tagged troupe/NAME:local.
#
#   busybox       sh and small tools from Debian's busybox-static; takes a second
#   debian        minimal Debian with git, gcc, make and bash, built with debootstrap; takes minutes and needs root
#   debian13      minimal Debian 13 that trusts this machine's CA certificates; takes a minute and needs root.
#                 In a job of Troupe it is Docker Hub's debian:trixie
#   runner        the image of config/runner-image on debian13, with all tools; takes minutes
#   runner-small  the same without compilers, languages, browsers and servers
#   sshd          runner-small with an sshd, for tests of the agent
#   engine        busybox with this machine's own Docker engine, for `runner.engine_image`
#   registry      busybox with Debian's docker-registry, for tests that push images
#
# An image that exists is kept, but the runner images are built again when their definition, base or arguments have
# changed. The result of debootstrap is kept as a tarball under .images/, so that it need not be downloaded again if
# Docker loses its images.
#
# Environment:
#   REBUILD=1            build the image even if it exists
#   TROUPE_DEBIAN_MIRROR package source for debootstrap (default: the one that apt uses here)
#   TROUPE_DEBIAN_SUITE  Debian release of the image debian (default: bookworm)
#   TROUPE_NODE_URL, TROUPE_PACKAGES and so on
#                        the arguments of config/runner-image/Dockerfile, with this prefix (default: empty). A download
#                        without a URL is skipped. If TROUPE_NODE_URL is unset and micromamba is installed,
#                        scripts/dev/with-downloads.sh serves the downloads on loopback.
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
readonly ROOT
readonly CACHE=$ROOT/.images
readonly SUITE=${TROUPE_DEBIAN_SUITE:-bookworm}
readonly DEBIAN_PACKAGES=bash,ca-certificates,gcc,git,libc6-dev,make
readonly CA_BUNDLE=/etc/ssl/certs/ca-certificates.crt
readonly RUNNER=$ROOT/config/runner-image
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
    local package=$1 downloads
    on_path apt-get || die "cannot download the package $package: apt-get is missing" \
        "to do: run this on Debian or a system derived from it"
    downloads=$(mktemp -d -p "$WORK")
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

# Creates an image from a tar archive on the standard input, with the variables in IMAGE_VARIABLES.
# Arguments: NAME COMMAND [ARGUMENT]...
import_image() {
    local name=$1 command
    shift
    printf -v command '"%s",' "$@"
    docker import --change "ENV PATH=$SEARCH_PATH ${IMAGE_VARIABLES:-}" --change 'WORKDIR /' \
        --change "CMD [${command%,}]" - "$name" >/dev/null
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
    for name in dockerd containerd containerd-shim-runc-v2 runc docker-init docker-proxy docker ip{,6}tables{,-restore}; do
        # Docker's own packages keep docker-init off the PATH.
        programs+=("$(PATH=$PATH:/usr/libexec/docker command -v "$name")") ||
            die "this machine's Docker engine has no $name on the PATH" "to do: run scripts/dev/docker-up.sh first"
    done
    # A newer client without buildx cannot use BuildKit, but the distribution's can. The later program wins.
    if ! docker buildx version >/dev/null 2>&1 && [[ -x /usr/bin/docker ]]; then programs+=(/usr/bin/docker); fi
    busybox_rootfs "$rootfs"
    copy_programs "$rootfs" "${programs[@]}"
    # A node of release 0.3 on this engine does not look in /usr/local.
    ln -s /usr/local/bin/ip{,6}tables{,-restore} "$rootfs/bin/"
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

# Prints the sources of a release's updates, on the mirrors that apt uses here. debootstrap knows only the release.
# Arguments: SUITE
apt_updates() {
    # shellcheck disable=SC2016
    apt-get indextargets --format '$(ORIGIN) $(SITE) $(RELEASE)' 'Created-By: Packages' 2>/dev/null |
        awk -v suite="$1" '$1 == "Debian" && $3 ~ /^[a-z]+-(updates|security)$/ {
            sub(/^[a-z]+/, suite, $3); print "deb", $2, $3, "main" }' | sort -u
}

# Arguments: TARBALL SUITE PACKAGES
bootstrap_debian() {
    local tarball=$1 suite=$2 mirror rootfs=$WORK/$2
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
    say "running debootstrap for $suite from ${mirror:-its default source}; this takes minutes"
    # Without a mirror the argument must be left out altogether: debootstrap then uses its default source.
    quietly debootstrap --variant=minbase --include="$3" "$suite" "$rootfs" ${mirror:+"$mirror"} ||
        die "debootstrap failed: $(tail -n 1 "$WORK/quietly.log")" "the end of its output is above"
    apt_updates "$suite" >>"$rootfs/etc/apt/sources.list"
    rm -rf "$rootfs"/var/cache/apt/archives/*.deb "$rootfs"/var/lib/apt/lists/* "$rootfs"/var/log/*.log
    mkdir -p "$CACHE"
    # Rename it only when it is complete, so that a later run never uses a partial tarball.
    pack "$rootfs" >"$tarball.part"
    mv "$tarball.part" "$tarball"
}

make_debian() {
    local tarball=$CACHE/debian-$SUITE.tar
    [[ -s $tarball && -z ${REBUILD:-} ]] || bootstrap_debian "$tarball" "$SUITE" "$DEBIAN_PACKAGES"
    import_image troupe/debian:local /bin/bash <"$tarball"
}

# Lets a root file system reach package sources as this machine does, perhaps through a proxy with a CA of its own.
# Arguments: ROOTFS
copy_trust() {
    local rootfs=$1
    # One file for each further certificate, because an upgrade of ca-certificates writes the bundle anew.
    awk -v folder="$rootfs/usr/local/share/ca-certificates" '
        /BEGIN CERTIFICATE/ { certificate = "" }
        { certificate = certificate $0 "\n" }
        /END CERTIFICATE/ && !known[certificate]++ && NR != FNR {
            file = folder "/machine-" ++count ".crt"; printf "%s", certificate >file; close(file)
        }' "$rootfs$CA_BUNDLE" "$CA_BUNDLE"
    quietly chroot "$rootfs" update-ca-certificates || die "update-ca-certificates failed" "its output is above"
    apt-config dump Acquire::Check-Valid-Until Acquire::Check-Date >"$rootfs/etc/apt/apt.conf.d/50machine"
}

make_debian13() {
    local tarball=$CACHE/debian13.tar rootfs=$WORK/debian13 variables
    if [[ $(id -u) -eq 0 ]] && ! chroot / true 2>/dev/null; then
        say "pulling debian:trixie, because debootstrap needs chroot, which root in a job may not use"
        quietly docker pull debian:trixie || die "cannot pull debian:trixie" "the reason is above"
        docker tag debian:trixie troupe/debian13:local
        return 0
    fi
    [[ -s $tarball && -z ${REBUILD:-} ]] || bootstrap_debian "$tarball" trixie ca-certificates
    mkdir "$rootfs"
    tar --numeric-owner -xf "$tarball" -C "$rootfs"
    copy_trust "$rootfs"
    # Node.js, pip and others have certificates of their own, and read the system's only if a variable names them.
    variables=$(env | awk -F = -v bundle="$CA_BUNDLE" '$2 == bundle' | sort | paste -sd ' ')
    pack "$rootfs" | IMAGE_VARIABLES=$variables import_image troupe/debian13:local /bin/bash
}

# --- runner -------------------------------------------------------------------------------------------------

# Prints the arguments of the build, one in each line. Arguments: TOOLS
runner_arguments() {
    local name variable
    # Actions choose their downloads by ImageOS, and know only GitHub's values. Those for Ubuntu 24.04 run on Debian 13.
    printf '%s\n' BASE=troupe/debian13:local "TOOLS=$1" IMAGE_OS=ubuntu24
    sed -n 's/^ARG \(.*\)=$/\1/p' "$RUNNER/Dockerfile" | while read -r name; do
        variable=TROUPE_$name
        [[ -z ${!variable:-} || ($1 == few && $name == *_URL) ]] || printf '%s\n' "$name=${!variable}"
    done
}

# Arguments: IMAGE TOOLS
build_runner() {
    local image=$1 arguments digest built log=$WORK/build.log cause
    have_image troupe/debian13:local || make_debian13
    mapfile -t arguments < <(runner_arguments "$2")
    digest=$({
        docker image inspect --format '{{.RootFS.Layers}}' troupe/debian13:local
        # A server on loopback has another port each time.
        printf '%s\n' "${arguments[@]}" | sed -E 's|(//127\.0\.0\.1):[0-9]+|\1|'
        cd "$RUNNER" && find . -maxdepth 1 -type f -exec sha256sum {} + | sort
    } | sha256sum | cut -c 1-16)
    built=$(docker image inspect --format '{{index .Config.Labels "troupe.definition"}}' "$image" 2>/dev/null || true)
    if [[ $built == "$digest" && -z ${REBUILD:-} ]]; then
        say "$image exists"
        return 0
    fi
    say "building $image"
    arguments+=("IMAGE_VERSION=$(date -u +%Y%m%d).1" http_proxy https_proxy no_proxy)
    # Nodes use the classic builder too. The package source may be reachable from this machine's own network only.
    if ! DOCKER_BUILDKIT=0 docker build ${REBUILD:+--no-cache} --force-rm --network host --tag "$image" \
        --label "troupe.definition=$digest" "${arguments[@]/#/--build-arg=}" "$RUNNER" 2>&1 </dev/null |
        tee "$log" | sed -nuE 's/^troupe: (step: |(missing: ))/base-image:   \2/p'; then
        tail -n 20 "$log" >&2
        cause=$(sed -n 's/^troupe: error: //p' "$log")
        die "cannot build $image: ${cause:-$(tail -n 1 "$log")}" "the end of the output is above"
    fi
    say_built "$image"
}

make_runner() {
    if [[ -z ${TROUPE_NODE_URL+set} ]] && on_path micromamba; then
        "$ROOT/scripts/dev/with-downloads.sh" "$ROOT/scripts/base-image.sh" runner
    else
        build_runner troupe/runner:local all
    fi
}

make_sshd() {
    build_runner troupe/runner-small:local few
    mkdir "$WORK/sshd"
    # Without PAM, sshd refuses a user whose password is locked.
    printf '%s\n' 'FROM troupe/runner-small:local' 'USER root' \
        'RUN apt-get update && apt-get install -y --no-install-recommends openssh-server && apt-get clean' \
        'RUN mkdir -p /run/sshd && usermod --password "*" runner' >"$WORK/sshd/Dockerfile"
    DOCKER_BUILDKIT=0 quietly docker build --force-rm --network host --build-arg={http,https,no}_proxy \
        --tag troupe/sshd:local "$WORK/sshd" || unreachable "cannot install sshd"
    say_built troupe/sshd:local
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
            runner) make_runner ;;
            runner-small) build_runner troupe/runner-small:local few ;;
            busybox | debian | debian13 | sshd | engine | registry)
                if [[ -z ${REBUILD:-} ]] && have_image "troupe/$kind:local"; then
                    say "troupe/$kind:local exists"
                else
                    "make_$kind"
                fi
                ;;
            *)
                die "unknown image '$kind'" \
                    "to do: choose busybox, debian, debian13, runner, runner-small, sshd, engine or registry"
                ;;
        esac
    done
}

main "$@"
