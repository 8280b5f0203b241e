#!/usr/bin/env bash
# Has a cluster run .github/workflows/release.yml for a tag in a real Gitea, and installs that release on fresh hosts.
# The programs are compiled beforehand, without optimization. Needs an x64 machine, root and micromamba.
#
#   scripts/dev/test-release.sh
#
# A host is a container with its distribution's Docker. A script stands in for systemctl.
#
# Environment:
#   TROUPE_PROGRAMS      folder with what scripts/release/compile.sh makes for all platforms (default: run it)
#   TROUPE_BIN           the node that runs the workflow (default: the x64 node in that folder)
#   TROUPE_BUILD_CACHE   where Gitea and Helm are installed (default: troupe in XDG_CACHE_HOME, or in ~/.cache)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
PROGRAMS=$(realpath -m "${TROUPE_PROGRAMS:-$ROOT/target/programs}")
TROUPE_BIN=$(realpath -m "${TROUPE_BIN:-$PROGRAMS/troupe-node-linux-x64}")
readonly ROOT PROGRAMS PROGRAM=test-release PREFIX=troupe-release-$$
cd "$ROOT"
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh
# shellcheck source=scripts/lib/release.sh
source scripts/lib/release.sh
# shellcheck source=scripts/lib/gitea.sh
source scripts/lib/gitea.sh
# shellcheck source=scripts/dev/test-release/publish.sh
source scripts/dev/test-release/publish.sh
# shellcheck source=scripts/dev/test-release/install.sh
source scripts/dev/test-release/install.sh

readonly HELM=$BUILD_CACHE/helm/bin/helm
# As for the rootful engine of a job. --privileged would also show this machine's devices.
readonly ENGINE_RIGHTS=(--cap-add={NET_ADMIN,SYS_ADMIN,SYS_PTRACE} --cgroupns=private '--device-cgroup-rule=a *:* rwm'
    --security-opt={apparmor,seccomp,systempaths}'=unconfined')

# Arguments: HOST COMMAND...
on() { docker exec --interactive "$PREFIX-$1" "${@:2}"; }
address_of() { docker inspect --format '{{.NetworkSettings.Networks.bridge.IPAddress}}' "$PREFIX-$1"; }
remove_host() { docker rm --force --volumes "$PREFIX-$1" >/dev/null; }

# Runs a command, which must succeed and print a matching line. Arguments: PATTERN COMMAND...
expect() { { "${@:2}" >output 2>&1 && grep -q -e "$1" output; } || die "expected '$1' from: ${*:2}" "$(tail -n 30 output)"; }
expect_failure() { expect "$1" fails "${@:2}"; }
fails() { ! "$@"; }

# Arguments: HOST PACKAGE...
add_packages() {
    expect '' on "$1" sh -ec "apt-get update; DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends ${*:2}"
}

# Arguments: HOST IMAGE [PACKAGE]...
start_host() {
    docker run --detach --init "${ENGINE_RIGHTS[@]}" --pull never --name "$PREFIX-$1" --hostname "$1" \
        --label "$PREFIX" --volume /var/lib/docker --volume /var/lib/troupe "$2" sleep infinity >/dev/null
    on "$1" install /dev/stdin /usr/bin/systemctl <"$ROOT/scripts/dev/test-release/systemctl.sh"
    on "$1" mkdir -p /run/systemd/system
    apt-config dump Acquire::Check-Valid-Until Acquire::Check-Date | on "$1" tee /etc/apt/apt.conf.d/50machine >/dev/null
    add_packages "$1" curl "${@:3}"
}

compile_programs() {
    local platform
    for platform in "${AGENT_PLATFORMS[@]}"; do
        CARGO_PROFILE_DIST_OPT_LEVEL=0 CARGO_PROFILE_DIST_LTO=off CARGO_PROFILE_PORTABLE_OPT_LEVEL=0 \
            scripts/release/compile.sh "$platform"
    done
}

install_tools() {
    local packages
    mapfile -t packages < <(missing_packages curl:curl ip:iproute2 jq:jq)
    install_packages "${packages[@]}"
    install_gitea
    [[ -x $HELM ]] || micromamba create -q -y -p "${HELM%/bin/helm}" -c conda-forge kubernetes-helm
    scripts/dev/manual.sh >/dev/null
    scripts/dev/docker-up.sh
    scripts/base-image.sh busybox debian debian13
}

finish() {
    local host
    set +e
    for host in $(docker ps --all --quiet --filter "label=$PREFIX"); do
        [[ $PHASE == finished ]] || docker exec "$host" tail -n 15 /var/log/{docker,troupe}.log
        docker rm --force --volumes "$host" >/dev/null
    done
    jobs -p | xargs -r kill
    wait
    rm -rf "$WORK"
    print_times
    if [[ $PHASE == finished ]]; then say passed; else say "FAILED in: $PHASE"; fi
}

main() {
    [[ -n ${TROUPE_PROGRAMS:-} ]] || phase compile compile_programs
    phase tools install_tools
    GATEWAY=$(ip -4 -json address show docker0 | jq -r '.[0].addr_info[0].local')
    FORGE=http://$GATEWAY:3097
    RELEASE=$FORGE/acme/troupe/releases/download/v$VERSION
    WORK=$(mktemp -d)
    trap finish EXIT
    cd "$WORK"
    phase forge start_forge
    phase sources push_sources
    phase builder start_builder
    phase workflow publish_release
    phase files check_files
    remove_host builder
    phase debian-13 check_fresh_host debian-13 troupe/debian13:local dnf rpm
    phase rpm check_rpm debian-13
    phase debian-12 check_fresh_host debian-12 troupe/debian:local qemu-user
    phase upgrade check_upgrade debian-12
    phase damaged-download check_damaged_download debian-12
    phase arm64 check_arm debian-12
    PHASE=finished
}

main </dev/null
