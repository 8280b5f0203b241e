#!/usr/bin/env bash
# Starts a Docker engine if none answers.
#
# Uses a running engine if one answers at DOCKER_HOST or the default socket. Otherwise it installs Debian's
# docker.io and iptables if they are missing, starts dockerd in the background (with systemd where that runs,
# else directly), and waits until it answers. Running it again does no harm.
#
# Environment:
#   DOCKER_HOST            address of an engine; if it is set, nothing is installed or started
#   TROUPE_DOCKER_WAIT     seconds to wait for the engine to answer (default 60)
#   TROUPE_DOCKER_LOG      log of the dockerd started here (default /var/log/troupe-dockerd.log)
#   TROUPE_DOCKER_ARGS     further arguments for dockerd, separated by spaces
set -euo pipefail

readonly PROGRAM=docker-up
# shellcheck source=scripts/lib/common.sh
source "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

readonly WAIT=${TROUPE_DOCKER_WAIT:-60}
readonly LOG=${TROUPE_DOCKER_LOG:-/var/log/troupe-dockerd.log}
readonly PIDFILE=/run/troupe-dockerd.pid
# Every attempt has its own network, and dockerd's default pools allow only 31. This pool allows 4096 small
# ones.
readonly POOL=base=172.16.0.0/12,size=24
readonly SOCKET=/var/run/docker.sock

answers() { timeout 10 docker info >/dev/null 2>&1; }

describe() {
    docker info --format \
        'engine {{.ServerVersion}}, {{.Driver}}, cgroup v{{.CgroupVersion}}, {{.NCPU}} cpus'
}

# Fails if this user may not write to the socket: the engine is not missing, and starting a second one would
# not help.
refuse_closed_socket() {
    if [[ -S $SOCKET && ! -w $SOCKET ]]; then
        die "$SOCKET exists, but $(id -un) may not write to it" \
            "to do: add yourself to its group (sudo usermod -aG docker $(id -un), then log in again)," \
            "       or run this script as root"
    fi
}

need_root() {
    [[ $(id -u) -eq 0 ]] || die "$1 needs root, but this user is $(id -un)" \
        "to do: run this script as root, or set DOCKER_HOST to an engine that you may use"
}

install_missing() {
    local packages
    mapfile -t packages < <(missing_packages docker:docker.io dockerd:docker.io iptables:iptables | sort -u)
    install_packages "${packages[@]}"
    # Since Debian 13, the client is a package of its own.
    on_path docker || install_packages docker-cli
}

# Succeeds if the pid is a running dockerd. A zombie process keeps its name, but its link `exe` cannot be
# read.
is_dockerd() {
    [[ $(cat "/proc/$1/comm" 2>/dev/null) == dockerd ]] && readlink "/proc/$1/exe" >/dev/null
}

# Prints the pid of the dockerd that this script started earlier, if it still runs.
running_pid() {
    local pid
    [[ -s $PIDFILE ]] && pid=$(<"$PIDFILE") && is_dockerd "$pid" && printf '%s' "$pid"
}

# dockerd refuses to start while its pid file names a running process, even an unrelated one that reuses the
# pid.
remove_stale_pid_file() {
    local file=/var/run/docker.pid
    if [[ -s $file ]] && ! is_dockerd "$(<"$file")"; then
        rm -f "$file"
    fi
}

# The pid of the dockerd to wait for. Empty if systemd manages it.
ENGINE=

start_engine() {
    need_root "starting dockerd"
    if [[ -d /run/systemd/system ]]; then
        say "starting docker.service"
        systemctl start docker.service ||
            die "systemctl could not start docker.service" "to do: read journalctl -u docker.service"
        return 0
    fi
    if ENGINE=$(running_pid); then
        say "waiting for dockerd (pid $ENGINE), which was started earlier and does not answer yet"
        return 0
    fi
    remove_stale_pid_file
    local args=()
    # dockerd refuses to start if an option is also set in its configuration file.
    [[ -e /etc/docker/daemon.json ]] || args+=(--default-address-pool "$POOL")
    # TROUPE_DOCKER_ARGS is split into words on purpose.
    # shellcheck disable=SC2206
    args+=(${TROUPE_DOCKER_ARGS:-})
    setsid dockerd "${args[@]}" >>"$LOG" 2>&1 </dev/null &
    ENGINE=$!
    printf '%s\n' "$ENGINE" >"$PIDFILE"
    say "started dockerd (pid $ENGINE), log in $LOG"
}

# Prints what to do about known errors at the end of dockerd's log.
advise() {
    local last
    last=$(tail -n 50 "$LOG")
    if grep -qE 'iptables.*(Permission denied|not supported|Failed to initialize nft|No chain)' <<<"$last"; then
        printf '%s\n' "to do: the kernel does not support this variant of iptables; try the other one:" \
            "       update-alternatives --set iptables /usr/sbin/iptables-legacy" \
            "       (--iptables=false does not help, because each job needs its own network)"
    elif grep -q 'overlay' <<<"$last" && grep -qE 'driver not supported|failed to mount' <<<"$last"; then
        printf '%s\n' "to do: overlay2 does not work on this disk; TROUPE_DOCKER_ARGS='--storage-driver=vfs' works, but is slow"
    elif grep -qE 'cgroups?.*(not found|mountpoint|no such)' <<<"$last"; then
        printf '%s\n' "to do: mount the cgroup file systems (package cgroupfs-mount), then run this again"
    else
        printf '%s\n' "to do: find the cause in the log above; TROUPE_DOCKER_ARGS passes options to dockerd"
    fi
}

fail_with_log() {
    if [[ -d /run/systemd/system ]]; then
        die "$1" "to do: read journalctl -u docker.service"
    fi
    printf 'docker-up: last lines of %s:\n' "$LOG" >&2
    tail -n 25 "$LOG" >&2 || true
    mapfile -t todo < <(advise)
    die "$1" "${todo[@]}"
}

wait_for_engine() {
    local deadline=$((SECONDS + WAIT))
    until answers; do
        if [[ -n $ENGINE ]] && ! kill -0 "$ENGINE" 2>/dev/null; then
            rm -f "$PIDFILE"
            fail_with_log "dockerd exited before it answered"
        fi
        ((SECONDS < deadline)) || fail_with_log "timed out after $WAIT s waiting for the Docker engine"
        sleep 0.5
    done
}

main() {
    if on_path docker && answers; then
        say "using the running engine: $(describe)"
        return 0
    fi
    if [[ -n ${DOCKER_HOST:-} ]]; then
        die "no Docker engine answers at DOCKER_HOST, which is $DOCKER_HOST" \
            "to do: start that engine, or unset DOCKER_HOST to use one on this machine"
    fi
    refuse_closed_socket
    install_missing
    # Some systems start a daemon as soon as its package is installed.
    answers || start_engine
    wait_for_engine
    say "ready: $(describe)"
}

main "$@"
