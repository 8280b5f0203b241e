#!/usr/bin/env bash
# Packs a node as a Debian package, an RPM or a container image. For a whole release, see docs/internals/releases.md.
#
#   scripts/package.sh [--agents] [deb|rpm|image|files|release]...      (default: deb)
#
#   deb       target/packages/troupe_VERSION_ARCH.deb: the binary, systemd units, and a configuration with
#             which the machine is a cluster of one
#   rpm       the same as troupe_VERSION_ARCH.rpm
#   image     troupe:VERSION: the same in a container, with git, ssh and CA certificates. Made of Debian
#             packages, without an image registry
#   files     the binary, and the image as a file. Needs no Docker
#   release   deb, image and files, and beside them the agents, the command line for macOS and Windows, and
#             their SHA256SUMS. Compiles with the profile `dist`, which takes much longer
#   --agents  also builds and packs the agents for other systems
#
# Installs missing tools (Debian packages with apt-get), but not Rust or Docker.
#
# Environment:
#   TROUPE_BIN            the troupe binary to pack; without it, the script builds an optimized one,
#                         which needs a C library as new as this machine's
#   TROUPE_PACKAGE_ARCH   amd64 or arm64, if TROUPE_BIN is for another architecture than this machine's
#   TROUPE_CROSS_DIR      directory with the files troupe-agent-* and troupe-client-* to pack; it may be empty.
#                         Without it, only --agents and `release` build them, and `release` only without TROUPE_BIN
#   TROUPE_PACKAGE_DIR    directory for the files (default target/packages)
#   TROUPE_PACKAGE_TAG    name of the image (default troupe:VERSION)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
readonly ROOT PROGRAM=package
cd "$ROOT"
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh
# shellcheck source=scripts/lib/release.sh
source scripts/lib/release.sh

HOST_ARCH=$(dpkg --print-architecture)
readonly HOST_ARCH ARCH=${TROUPE_PACKAGE_ARCH:-$HOST_ARCH}
# With a tilde, package managers sort a pre-release before its release.
readonly NAME=troupe_${VERSION}_$ARCH PACKAGE_VERSION=${VERSION//-/\~}
case $ARCH in
amd64) readonly MACHINE=x86_64 ;;
arm64) readonly MACHINE=aarch64 ;;
"$HOST_ARCH") MACHINE=$(uname -m) ;;
*) die "cannot pack for the architecture '$ARCH'" "to do: set TROUPE_PACKAGE_ARCH to amd64 or arm64" ;;
esac
readonly FILES=config/package
readonly OUT=${TROUPE_PACKAGE_DIR:-target/packages}
readonly TAG=${TROUPE_PACKAGE_TAG:-troupe:$VERSION}

PROFILE=release BUILDS_OTHER_SYSTEMS=false

WORK=$(mktemp -d)
readonly WORK
trap 'rm -rf --one-file-system "$WORK"' EXIT

# Runs a command without output. Prints the end of its output if it fails.
quietly() {
    "$@" >"$WORK/quietly.log" 2>&1 </dev/null && return 0
    tail -n 20 "$WORK/quietly.log" >&2
    return 1
}

say_built() { say "built $1 ($(stat -c %s "$1" | awk '{printf "%.1f MB", $1 / 1e6}'))"; }

# Runs a program of the package's architecture.
run_packed() {
    if [[ $ARCH == "$HOST_ARCH" ]]; then "$@"; else "qemu-$MACHINE" -L "/usr/$MACHINE-linux-gnu" "$@"; fi
}

# --- the binary ---------------------------------------------------------------------------------------------

# Arguments: KIND...
install_missing() {
    local packages
    mapfile -t packages < <(
        missing_packages strip:binutils
        [[ $* != *rpm* ]] || missing_packages rpmbuild:rpm
        if [[ $ARCH != "$HOST_ARCH" ]]; then
            missing_packages "qemu-$MACHINE:qemu-user"
            [[ -e /usr/$MACHINE-linux-gnu/lib/libgcc_s.so.1 ]] || printf '%s\n' "libgcc-s1-$ARCH-cross"
        fi
        [[ -n ${TROUPE_BIN:-} ]] && exit
        missing_packages cc:gcc jq:jq
        # gcc only recommends the C headers and libraries, and without them nothing links.
        [[ -e /usr/include/stdlib.h ]] || printf '%s\n' libc6-dev
    )
    install_packages "${packages[@]}"
}

# Writes the binary to $WORK/troupe, without the symbols that only debuggers need.
take_binary() {
    local binary=${TROUPE_BIN:-}
    if [[ -z $binary ]]; then
        find_rust
        say "building Troupe; the first time this takes minutes"
        cargo build --profile "$PROFILE" --locked -p node || die "cargo could not build Troupe; its output is above"
        binary=$(cargo metadata --no-deps --format-version 1 | jq -r .target_directory)/$PROFILE/troupe
    fi
    [[ -x $binary ]] || die "TROUPE_BIN is not an executable file: $binary"
    # strip knows only this machine's architecture, and scripts/cross-build.sh leaves no symbols.
    if [[ $ARCH == "$HOST_ARCH" ]]; then strip -o "$WORK/troupe" "$binary"; else cp "$binary" "$WORK/troupe"; fi
}

# Fills $WORK/KIND with the files troupe-KIND-PLATFORM. Arguments: KIND PACKAGE PROGRAM PLATFORM...
take_for_other_systems() {
    local kind=$1 platform name file
    mkdir -p "$WORK/$kind"
    for platform in "${@:4}"; do
        name=troupe-$kind-$platform file=''
        [[ $platform != windows-* ]] || name+=.exe
        if [[ -n ${TROUPE_CROSS_DIR:-} ]]; then
            [[ -d $TROUPE_CROSS_DIR ]] || die "TROUPE_CROSS_DIR is not a directory: $TROUPE_CROSS_DIR"
            file=$TROUPE_CROSS_DIR/$name
        elif $BUILDS_OTHER_SYSTEMS; then
            say "building $name"
            file=$(scripts/cross-build.sh "$platform" "$2" "$3") || die "cannot build $name; the reason is above"
        fi
        if [[ -f $file ]]; then install -m 0755 "$file" "$WORK/$kind/$name"; else say "leaving out $name"; fi
    done
}

# Installs the files that the package and the image share below a directory.
install_files() {
    install -D -m 0755 "$WORK/troupe" "$1/usr/bin/troupe"
    install -D -m 0755 "$FILES/first-start" "$1/usr/lib/troupe/first-start"
    install -D -m 0755 -t "$1/usr/lib/troupe/providers" config/providers/*
    install -m 0644 -t "$1/usr/lib/troupe" "$FILES/apparmor-troupe-engine"
    install -d "$1/usr/lib/troupe/agents"
    find "$WORK/agent" -type f -exec install -m 0755 -t "$1/usr/lib/troupe/agents" {} +
    install -D -m 0644 "$FILES/copyright" "$1/usr/share/doc/troupe/copyright"
}

# Writes the node's configuration to a file, with the labels of its architecture.
install_configuration() {
    local labels
    labels=$(sed -n "s/^\($ARCH\|other\) = //p" config/labels.toml | sed -n 1p)
    sed "s/^labels = .*/labels = $labels/" "$FILES/troupe.toml" >"$WORK/troupe.toml"
    install -D -m 0644 "$WORK/troupe.toml" "$1"
}

# --- deb and rpm --------------------------------------------------------------------------------------------

# Arguments: DIRECTORY ZSH'S_FOLDER_FOR_COMPLETIONS
install_package_files() {
    local share=$1/usr/share
    install_files "$1"
    install_configuration "$1/etc/troupe/troupe.toml"
    install -D -m 0644 -t "$1/usr/lib/systemd/system" "$FILES"/{troupe,troupe@}.service
    mkdir -p "$share"/{bash-completion/completions,"zsh/$2",fish/vendor_completions.d}
    run_packed "$WORK/troupe" completions bash >"$share/bash-completion/completions/troupe"
    run_packed "$WORK/troupe" completions zsh >"$share/zsh/$2/_troupe"
    run_packed "$WORK/troupe" completions fish >"$share/fish/vendor_completions.d/troupe.fish"
}

# Prints the packages of the libraries that the binary needs, each with a comma. dpkg-shlibdeps would answer for
# this machine's architecture and release.
libraries() {
    local glibc library
    glibc=$(needed_glibc "$WORK/troupe")
    LC_ALL=C readelf --dynamic "$WORK/troupe" | sed -n 's/.*(NEEDED).*\[\(.*\)\.so.*/\1/p' | while read -r library; do
        case $library in
        libc) printf 'libc6 (>= %s), ' "$glibc" ;;
        libgcc_s) printf 'libgcc-s1, ' ;;
        ld* | libdl | libm | libpthread | librt | libutil) ;;
        *) say "the binary needs $library, which the package does not install" >&2 ;;
        esac
    done
}

make_deb() {
    local tree=$WORK/deb depends
    depends=$(libraries)
    install_package_files "$tree" vendor-completions
    mkdir "$tree/DEBIAN"
    install -m 0755 "$FILES"/{preinst,postinst,prerm} "$tree/DEBIAN/"
    printf '%s\n' /etc/troupe/troupe.toml >"$tree/DEBIAN/conffiles"
    cat >"$tree/DEBIAN/control" <<END
Package: troupe
Version: $PACKAGE_VERSION
Architecture: $ARCH
Maintainer: The Troupe contributors
Installed-Size: $(du -sk --exclude=DEBIAN "$tree" | cut -f 1)
Depends: ${depends}git, ca-certificates
Recommends: docker.io | docker-ce, iptables, openssh-client
Section: devel
Priority: optional
Description: build cluster that runs GitHub Actions workflows in containers
 Runs GitHub Actions workflow files in Docker containers on your own machines,
 without a broker, database server or separate scheduler.
END
    mkdir -p "$OUT"
    # Stronger compression saves a fifth and takes ten times as long.
    quietly dpkg-deb --root-owner-group -Zxz -z1 --build "$tree" "$OUT/$NAME.deb" || die "dpkg-deb could not build the package"
    rm -rf "$tree"
    say_built "$OUT/$NAME.deb"
}

make_rpm() {
    install_package_files "$WORK/rpm/tree" site-functions
    quietly rpmbuild -bb --target "$MACHINE-linux" --define "_topdir $WORK/rpm" --define "_dbpath $WORK/rpm/database" \
        --define "troupe_version $PACKAGE_VERSION" "$FILES/troupe.spec" || die "rpmbuild could not build the package"
    install -D -m 0644 "$WORK"/rpm/RPMS/*/*.rpm "$OUT/$NAME.rpm"
    rm -rf "$WORK/rpm"
    say_built "$OUT/$NAME.rpm"
}

# --- image --------------------------------------------------------------------------------------------------

# Packages that git and ssh depend on, but that only maintainer scripts and rarely used commands need.
readonly UNUSED='^(adduser|debconf|dpkg|git-man|openssl|passwd|tar|.*perl.*|gcc-.*-base|lib(audit|cap-ng|db5|gdbm|pam|sasl2-modules|semanage|sepol).*)$'

# Runs apt-get as on a machine without any package. An installed version may be one that no source offers.
image_apt() {
    local options=(-o Dir::State::status="$WORK/status" -o Dir::Cache::pkgcache= -o Debug::NoLocking=1)
    : >"$WORK/status"
    if [[ $ARCH != "$HOST_ARCH" ]]; then
        mkdir -p "$WORK/apt/lists/partial"
        options+=(-o "APT::Architecture=$ARCH" -o "APT::Architectures=$ARCH")
        options+=(-o "Dir::State::Lists=$WORK/apt/lists" -o "Dir::Cache=$WORK/apt")
    fi
    apt-get "${options[@]}" "$@"
}

image_packages() {
    image_apt --no-install-recommends --simulate \
        install busybox-static ca-certificates git libgcc-s1 openssh-client 2>"$WORK/quietly.log" |
        awk -v unused="$UNUSED" '$1 == "Inst" && $2 !~ unused { print $2 }'
}

# Unpacks the packages into a directory, with their licences, but without documentation and translations.
unpack_packages() {
    local rootfs=$1 packages file dir
    mapfile -t packages < <(image_packages)
    if [[ ${#packages[@]} -eq 0 ]]; then
        # On a fresh machine the package lists are empty until the first update.
        quietly image_apt update || die "apt-get update failed; the end of its output is above"
        mapfile -t packages < <(image_packages)
    fi
    [[ ${#packages[@]} -gt 0 ]] || die "apt-get finds no packages for the image: $(tail -n 3 "$WORK/quietly.log")"
    mkdir "$WORK/archives"
    (cd "$WORK/archives" && quietly image_apt download "${packages[@]}") ||
        die "apt-get could not download the packages of the image; the end of its output is above" \
            "to do: check that the package source can be reached and that /etc/apt is correct, then run this again"
    # As on every current Debian, the directories of the root are links into /usr.
    for dir in bin lib lib64 sbin; do
        mkdir -p "$rootfs/usr/$dir"
        ln -s "usr/$dir" "$rootfs/$dir"
    done
    mkdir -p "$rootfs/var/lib/dpkg/status.d"
    for file in "$WORK"/archives/*.deb; do
        # Scanners for vulnerabilities look here in an image without dpkg.
        dpkg-deb --field "$file" >"$rootfs/var/lib/dpkg/status.d/$(basename "${file%_*_*}")"
        dpkg-deb --fsys-tarfile "$file" | tar -x --keep-directory-symlink -C "$rootfs" \
            --exclude='./usr/share/man/*' --exclude='./usr/share/locale/*' \
            --exclude='./usr/share/lintian/*' --exclude='./usr/lib/*/gconv/*'
    done
    find "$rootfs/usr/share/doc" -mindepth 2 ! -type d ! -name copyright -delete
    install -D -m 0644 /etc/os-release "$rootfs/etc/os-release"
}

# Does what the maintainer scripts of the packages would do.
configure_rootfs() {
    local rootfs=$1 applet
    # Servers and clients of git that no node uses: a fifth of everything except Troupe.
    rm "$rootfs"/usr/lib/git-core/{git-daemon,git-http-backend,git-http-push,git-imap-send}
    rm "$rootfs"/usr/{bin,lib/git-core}/{git-shell,scalar}
    mkdir -p "$rootfs"/{dev,proc,root,run,sys,tmp,var/tmp,etc/ssl/certs}
    chmod 0700 "$rootfs/root"
    chmod 1777 "$rootfs/tmp" "$rootfs/var/tmp"
    while read -r applet; do
        [[ -e $rootfs/usr/bin/$applet || -e $rootfs/usr/sbin/$applet ]] || ln -s busybox "$rootfs/usr/bin/$applet"
    done < <(run_packed "$rootfs/usr/bin/busybox" --list)
    cat "$rootfs"/usr/share/ca-certificates/mozilla/*.crt >"$rootfs/etc/ssl/certs/ca-certificates.crt"
    printf '%s\n' 'root:x:0:0:root:/root:/bin/sh' 'nobody:x:65534:65534:nobody:/nonexistent:/bin/false' >"$rootfs/etc/passwd"
    printf '%s\n' 'root:x:0:' 'nogroup:x:65534:' >"$rootfs/etc/group"
    printf '%s\n' 'passwd: files' 'group: files' 'hosts: files dns' >"$rootfs/etc/nsswitch.conf"
}

# Fills $WORK/image with the files that `docker load` takes, unless they are there.
prepare_image() {
    local rootfs=$WORK/rootfs image=$WORK/image tag=$TAG
    local start='/usr/lib/troupe/first-start /etc/troupe && exec troupe node --config /etc/troupe/troupe.toml'
    [[ ! -d $image ]] || return 0
    mkdir "$rootfs" "$image"
    unpack_packages "$rootfs"
    configure_rootfs "$rootfs"
    install_files "$rootfs"
    install_configuration "$rootfs/usr/share/troupe/troupe.toml"
    tar --format=gnu --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner -C "$rootfs" -cf "$image/layer.tar" .
    rm -rf "$rootfs"
    cat >"$image/config.json" <<END
{
    "os": "linux",
    "architecture": "$(sed 's/^i386$/386/; s/^armhf$/arm/; s/^ppc64el$/ppc64le/' <<<"$ARCH")",
    "created": "$(date --utc +%FT%TZ)",
    "config": { "Env": ["PATH=/usr/sbin:/usr/bin"], "Cmd": ["sh", "-c", "$start"] },
    "rootfs": { "type": "layers", "diff_ids": ["sha256:$(sha256sum <"$image/layer.tar" | cut -c -64)"] }
}
END
    [[ ${tag##*/} == *:* ]] || tag+=:latest
    printf '[{"Config": "config.json", "RepoTags": ["%s"], "Layers": ["layer.tar"]}]\n' "$tag" >"$image/manifest.json"
}

print_image() { tar -C "$WORK/image" -cf - manifest.json config.json layer.tar; }

make_image() {
    on_path docker || die "the docker command is missing" "to do: run scripts/dev/docker-up.sh first"
    quietly docker info || die "no Docker engine answers; the output of docker info is above" \
        "to do: run scripts/dev/docker-up.sh first"
    prepare_image
    print_image | docker load >/dev/null
    say "built $TAG ($(docker image inspect --format '{{.Size}}' "$TAG" | awk '{printf "%.1f MB", $1 / 1e6}'))"
}

# --- files and release --------------------------------------------------------------------------------------

make_files() {
    prepare_image
    install -D -m 0755 "$WORK/troupe" "$OUT/$NAME"
    print_image | gzip -n >"$OUT/$NAME.image.tar.gz"
    say_built "$OUT/$NAME.image.tar.gz"
}

make_release() {
    local others
    take_for_other_systems client client troupe-client "${CLIENT_PLATFORMS[@]}"
    make_deb
    make_image
    make_files
    find "$WORK"/{agent,client} -type f -exec install -m 0755 -t "$OUT" {} +
    mapfile -t others < <(find "$WORK"/{agent,client} -type f -printf '%f\n' | sort)
    (cd "$OUT" && sha256sum "$NAME" "$NAME.deb" "$NAME.image.tar.gz" "${others[@]}" >SHA256SUMS)
    say "wrote the programs, the image and SHA256SUMS to $OUT"
}

# --- main ---------------------------------------------------------------------------------------------------

main() {
    case ${1:-} in -h | --help) usage; return 0 ;; esac
    local kind kinds=()
    for kind in "$@"; do
        case $kind in
        --agents) BUILDS_OTHER_SYSTEMS=true ;;
        deb | rpm | image | files | release) kinds+=("$kind") ;;
        -*) die "unknown option '$kind'" "to do: see scripts/package.sh --help" ;;
        *) die "unknown package '$kind'" "to do: choose deb, rpm, image, files or release" ;;
        esac
    done
    set -- "${kinds[@]:-deb}"
    if [[ " $* " == *" release "* && -z ${TROUPE_BIN:-} ]]; then PROFILE=dist BUILDS_OTHER_SYSTEMS=true; fi

    [[ $ARCH == "$HOST_ARCH" || -n ${TROUPE_BIN:-} ]] || die "cannot pack for $ARCH without TROUPE_BIN" \
        "to do: build it with scripts/cross-build.sh linux-${ARCH/amd64/x64} node troupe"
    install_missing "$@"
    take_binary
    take_for_other_systems agent job-init troupe-init "${AGENT_PLATFORMS[@]}"
    for kind in "$@"; do "make_$kind"; done
}

main "$@"
