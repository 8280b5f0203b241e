#!/usr/bin/env bash
# Tests jobs on other systems, each added to a cluster with `troupe join`. The nodes share a network namespace that has
# only loopback. Needs root, Docker, micromamba and npm.
#
#   scripts/dev/test-systems.sh [PART]...      (default: all)
#
#   link        the agents of all platforms pass clippy, link, and have less than 3 MB
#   windows     jobs under Wine
#   arm64       a job on an emulated board with busybox and 256 MB
#   qemu        fresh virtual machines with systemd and cloud-init, and what they can reach
#   qemu-kills  the chaos tests of drivers, in virtual machines
#   stand-ins   the drivers for Tart and jails, against scripts that take the place of their tools
#
# Environment:
#   TROUPE_BIN           the binary to test (default: build it)
#   TROUPE_BUILD_CACHE   keeps the disks (default: troupe in XDG_CACHE_HOME, or in ~/.cache)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=test-systems HERE=$ROOT/scripts/dev/test-systems
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"
# shellcheck source=scripts/lib/namespace.sh
source "$ROOT/scripts/lib/namespace.sh"
# shellcheck source=scripts/dev/test-systems/cluster.sh
source "$HERE/cluster.sh"

readonly FILES=$BUILD_CACHE/systems
readonly KERNEL=(-kernel "$FILES/virtual/vmlinuz" -initrd "$FILES/virtual/initrd")
readonly BOOT='root=/dev/vda rw console=ttyS0 quiet mitigations=off'

# Arguments: PLATFORM
build_agent() {
    local built size
    built=$("$ROOT/scripts/cross-build.sh" "$1" job-init troupe-init)
    install -D "$built" "$FILES/agents/troupe-agent-$1${built##*troupe-init}"
    size=$(stat -c %s "$built")
    say "the agent for $1 has $size bytes"
    ((size < 3000000)) || die "the agent for $1 is too large"
}

# Runs the script NAME.sh in Debian 13, and keeps what it leaves in /out. Arguments: NAME COMMAND:PACKAGE...
build_machine() {
    local packages container
    mapfile -t packages < <(missing_packages "${@:2}")
    install_packages "${packages[@]}"
    ! cmp -s "$HERE/$1.sh" "$FILES/$1/recipe" || return 0
    say "building the machine '$1'; this takes minutes"
    mkdir -p "$FILES" && rm -rf "${FILES:?}/$1"
    # The package source may be reachable from this machine's own network only.
    container=$(docker create --network host --env DEBIAN_FRONTEND=noninteractive --env={http,https,no}_proxy \
        troupe/debian13:local sh -c "$(cat "$HERE/$1.sh")")
    if docker start --attach "$container" >"$FILES/log" 2>&1; then docker cp "$container:/out" "$FILES/$1"; fi
    docker rm "$container" >/dev/null
    cp "$HERE/$1.sh" "$FILES/$1/recipe" || die "cannot build the machine: $(tail -n 5 "$FILES/log")"
}

test_windows() {
    local job
    mkdir -p runtimes/node24-win-x64/bin
    start_host troupe/wine:local "$(cat "$HERE/wine-host.sh")"
    docker cp "$CONTAINER:/tools/node/node.exe" runtimes/node24-win-x64/bin/
    # Without --key, the agent adds the node's own key.
    eval "$(ssh-agent -s)" && ssh-add key
    add_machine wine ssh root@wine "${TO_HOST[@]:2}"
    cp -r "$ROOT/node/tests/inputs/portable-action" repo/action
    cp -r "$FILES/node_modules" repo/action/
    run_workflow windows.yml
    run_workflow windows-failures.yml

    job=$(troupe submit --label windows 'cmd /c start /b ping -n 600 127.0.0.1; echo ready; Start-Sleep 600')
    wait_for "the job's output" prints ready troupe logs "$job"
    prints 'WINDOWS_NT' troupe shell "$job" -- cmd /c 'echo %OS%' </dev/null || die "the shell does not answer"
    docker exec "$CONTAINER" pgrep -f 'ping.*600' >/dev/null || die "the job has no background process"
    troupe run cancel "$job"
    wait_for "the end of all processes and files" docker exec "$CONTAINER" \
        sh -c '! pgrep -af "[p]ing.*600|[p]wsh.exe|[a]gent s" && ! ls -d ~/.wine/drive_c/users/*/troupe/[0-9]*'
}

test_arm64() {
    qemu-system-aarch64 -machine virt -cpu cortex-a53 -m 256 -nodefaults -display none -serial file:console.log \
        -kernel "$FILES/board/vmlinuz" -initrd "$FILES/board/initrd" -append "quiet KEY=$(cut -d ' ' -f 2 key.pub)" \
        -netdev user,id=net,restrict=on,hostfwd=tcp:127.0.0.1:22-:22 -device virtio-net-pci,netdev=net,romfile= &
    wait_for "the board" grep 'Not backgrounding' console.log
    add_machine board ssh root@127.0.0.1 --key "$PWD/key"
    run_workflow arm64.yml
}

test_qemu() {
    # In this namespace, the git server stands for the node, another server and a metadata service.
    ip address add 192.0.2.1/32 dev lo
    ip route add local 192.0.2.2 dev lo
    ip route add local 169.254.0.2 dev lo
    add_machine virtual qemu --image "$FILES/virtual/disk" --user runner --emulate -- "${KERNEL[@]}" -append "$BOOT"
    run_workflow qemu.yml
    wait_for "the end of all machines" sh -c '! pgrep -af "^(qemu-system|slirp4netns)" && ! find virtual -name disk | grep .'
}

test_stand_ins() {
    local driver
    start_host troupe/sshd:local "for name in tart zfs jail jls jexec service; do ln -s /stand-in /usr/local/bin/\$name; done"
    docker cp "$HERE/stand-in.sh" "$CONTAINER:/stand-in"
    add_machine tart tart root@mac --image base "${TO_HOST[@]}"
    add_machine jail jail root@freebsd --snapshot pool/base@clean "${TO_HOST[@]}"
    for driver in tart jail; do
        prints /machines/troupe- troupe submit --follow --label "$driver" pwd || die "no job runs with $driver"
    done
    wait_for "the end of all machines" docker exec "$CONTAINER" sh -c '! ls /machines | grep . && ! pgrep -af "[a]gent s|[t]art run"'
}

run_part() {
    local platform
    case $1 in
    link)
        for platform in linux-{x64,arm64} windows-x64 macos-{arm64,x64} freebsd-x64; do
            TROUPE_CROSS_COMMAND=clippy "$ROOT/scripts/cross-build.sh" "$platform" job-init troupe-init -- -D warnings
            build_agent "$platform"
        done
        return
        ;;
    windows)
        "$HERE/wine-image.sh"
        build_agent windows-x64
        npm install --silent --prefix "$FILES" --ignore-scripts --no-bin-links @actions/core@1.11.1
        ;;
    arm64)
        build_machine board qemu-system-aarch64:qemu-system-arm
        build_agent linux-arm64
        ;;
    qemu | qemu-kills) build_machine virtual qemu-system-x86_64:qemu-system-x86 qemu-img:qemu-utils slirp4netns:slirp4netns ;;
    stand-ins) ;;
    *) die "unknown part '$1'" "to do: choose one of those that the start of $0 lists" ;;
    esac
    if [[ $1 == qemu-kills ]]; then
        TROUPE_TEST_DRIVER=$(printf '%s\n' qemu --image "$FILES/virtual/disk" --offline --emulate -- "${KERNEL[@]}" \
            -append "$BOOT cloud-init=disabled") "$ROOT/scripts/test.sh" -E 'package(chaos) and test(/^drivers::/)'
    else
        (TROUPE_PART=$1 run_isolated "$ROOT/scripts/dev/test-systems.sh")
    fi
}

if is_in_namespace "$@"; then
    start_cluster "$FILES/agents"
    "test_${TROUPE_PART//-/_}"
else
    [[ $# -gt 0 ]] || set -- link windows arm64 qemu qemu-kills stand-ins
    "$ROOT/scripts/dev/docker-up.sh"
    "$ROOT/scripts/base-image.sh" busybox sshd
    for part in "$@"; do
        run_part "$part"
        say "$part passed"
    done
fi
