# shellcheck shell=bash
# An emulated machine with Debian 13: systemd, cgroup v2 and Docker. It has one processor and no route out, and needs
# no KVM. Its disk is kept in the build cache, and what a run writes to it is thrown away.
#
# Source this after common.sh; do not run it. The caller sets ROOT, and WORK to an empty directory. Needs root.

readonly MACHINE_PACKAGES=(apparmor ca-certificates dbus docker-cli docker.io git iproute2 iptables kmod
    linux-image-cloud-amd64 openssh-server procps selinux-policy-default systemd-sysv udev)
MACHINE_PID=

# Runs a line of shell in the machine, as root.
in_machine() {
    nsenter --target "$MACHINE_PID" --net ssh -F /dev/null -i "$MACHINE/key" -o LogLevel=error -o ConnectTimeout=60 \
        -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o ServerAliveInterval=10 -o ServerAliveCountMax=30 \
        -o ControlMaster=auto -o ControlPersist=600 -o "ControlPath=$WORK/ssh" root@127.0.0.1 "$1"
}

# Repeats a line of shell in the machine until it succeeds. Arguments: WHAT LINE
await_in_machine() {
    local deadline=$((SECONDS + 1200))
    until in_machine "$2" >"$WORK/awaited" 2>&1 </dev/null; do
        kill -0 "$MACHINE_PID" 2>/dev/null || die "the machine has stopped: $(tail -n 5 "$WORK/console")"
        ((SECONDS < deadline)) || die "timed out waiting until $1: $(tail -n 5 "$WORK/awaited")"
        sleep 3
    done
}

# SNAPSHOT is on to throw away what the machine writes, and otherwise off. SECURITY is apparmor or selinux.
# Arguments: SNAPSHOT SECURITY [OPTION OF QEMU]...
boot_machine() {
    # The network namespace has only loopback, on which QEMU forwards the port of ssh.
    TMPDIR=$WORK nice unshare --net sh -c 'ip link set lo up && exec "$@"' sh \
        qemu-system-x86_64 -accel tcg -cpu qemu64,+ssse3,+sse4.1,+sse4.2,+popcnt -smp 1 -m 3072 -nodefaults -display none \
        -serial "file:$WORK/console" -kernel "$MACHINE/vmlinuz" -device virtio-rng-pci \
        -append "root=/dev/nvme0n1 rootwait rw console=ttyS0 net.ifnames=0 mitigations=off security=$2" \
        -drive "file=$MACHINE/disk,format=raw,if=none,id=disk,cache=unsafe,snapshot=$1" -device nvme,drive=disk,serial=1 \
        -netdev user,id=net,restrict=on,hostfwd=tcp:127.0.0.1:22-:22 -device virtio-net-pci,netdev=net,romfile= \
        "${@:3}" </dev/null &
    MACHINE_PID=$!
    # Until then, ssh would reach the port of this machine.
    while [[ /proc/$MACHINE_PID/ns/net -ef /proc/self/ns/net ]]; do sleep 0.1; done
    await_in_machine "Docker answers" 'docker info'
}

stop_machine() {
    [[ -n $MACHINE_PID ]] || return 0
    kill "$MACHINE_PID" 2>/dev/null || true
    wait "$MACHINE_PID" || true
    MACHINE_PID=
}

# Arguments: DIRECTORY
install_machine_packages() {
    local container status=0
    # The package source may be reachable from this machine's own network only. The kernel needs no initial RAM disk.
    container=$(docker create --network host --env DEBIAN_FRONTEND=noninteractive --env INITRD=No \
        --env http_proxy --env https_proxy --env no_proxy troupe/debian13:local \
        sh -ec "apt-get update; apt-get install -y --no-install-recommends ${MACHINE_PACKAGES[*]}; apt-get clean")
    { docker start --attach "$container" >"$WORK/apt.log" 2>&1 &&
        docker export "$container" | tar -x --numeric-owner -C "$1"; } || status=$?
    docker rm "$container" >/dev/null
    [[ $status -eq 0 ]] || die "cannot install the machine's packages: $(tail -n 5 "$WORK/apt.log")"
}

# Arguments: DIRECTORY COMMAND...
quietly_in() { chroot "$@" >"$WORK/chroot.log" 2>&1 || die "$2 failed: $(tail -n 5 "$WORK/chroot.log")"; }

# Arguments: DIRECTORY
configure_machine() {
    # systemd would take the machine for a container.
    rm "$1/.dockerenv"
    echo emulated >"$1/etc/hostname"
    echo '127.0.0.1 localhost emulated' >"$1/etc/hosts"
    echo 'nameserver 10.0.2.3' >"$1/etc/resolv.conf"
    printf '%s\n' '[Match]' 'Name=eth0' '[Network]' 'Address=10.0.2.15/24' 'Gateway=10.0.2.2' 'IPv6AcceptRA=no' \
        >"$1/etc/systemd/network/eth0.network"
    echo '{"selinux-enabled": true}' | install -D -m 0644 /dev/stdin "$1/etc/docker/daemon.json"
    quietly_in "$1" systemctl enable systemd-networkd
    quietly_in "$1" systemctl mask getty.target apt-daily.timer apt-daily-upgrade.timer
    ssh-keygen -q -t ed25519 -N '' -f "$MACHINE/key"
    install -D -m 0600 "$MACHINE/key.pub" "$1/root/.ssh/authorized_keys"
    quietly_in "$1" setfiles -m -F /etc/selinux/default/contexts/files/file_contexts /
}

# Builds the disk, unless the cache has it. Sets MACHINE to its folder. Arguments: IMAGE... for the machine's Docker
prepare_machine() {
    local cache=${TROUPE_BUILD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/troupe} tree=$WORK/tree packages digest
    [[ $(id -u) -eq 0 && $(uname -m) == x86_64 ]] || die "the emulated machine needs root on x86-64"
    mapfile -t packages < <(missing_packages qemu-system-x86_64:qemu-system-x86 ssh:openssh-client mkfs.ext4:e2fsprogs)
    install_packages "${packages[@]}"
    "$ROOT/scripts/base-image.sh" debian13
    digest=$({
        echo "${MACHINE_PACKAGES[@]}"
        declare -f configure_machine
        docker image inspect --format '{{.Id}}' troupe/debian13:local "$@"
    } | sha256sum)
    MACHINE=$cache/virtual-machine
    mkdir -p "$cache"
    # Held until the script ends, because QEMU reads the disk all the time.
    exec 8>"$MACHINE.lock"
    flock 8
    [[ $(cat "$MACHINE/digest" 2>/dev/null) != "$digest" ]] || return 0

    say "building the machine's disk; this takes minutes"
    rm -rf "$MACHINE"
    mkdir "$MACHINE" "$tree"
    install_machine_packages "$tree"
    configure_machine "$tree"
    mv "$tree"/boot/vmlinuz-* "$MACHINE/vmlinuz"
    mkfs.ext4 -q -d "$tree" "$MACHINE/disk" 16G >/dev/null
    rm -rf --one-file-system "$tree"
    boot_machine off apparmor
    docker save "$@" | in_machine 'docker load --quiet'
    in_machine 'systemctl poweroff' || true
    wait "$MACHINE_PID"
    MACHINE_PID=
    echo "$digest" >"$MACHINE/digest"
}
