#!/usr/bin/env bash
# Stops the nodes and the git daemon that scripts/cluster-up.sh started.
#
#   scripts/cluster-down.sh [--purge]
#
# The nodes' data is kept and containers of jobs keep running. scripts/cluster-up.sh starts the same cluster
# again, and it adopts those containers. With --purge, the script also removes the nodes' containers and
# networks, and the directory with all data.
#
# Environment:
#   TROUPE_DEMO_DIR    as for cluster-up.sh (default target/cluster)
#   TROUPE_DEMO_WAIT   seconds from TERM to KILL (default 30)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
readonly ROOT PROGRAM=cluster-down
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"
# shellcheck source=scripts/lib/cluster.sh
source "$ROOT/scripts/lib/cluster.sh"

readonly WAIT=${TROUPE_DEMO_WAIT:-30}
NODES=''

# Runs the command with the arguments PID NAME for each running process of the cluster. Fails if none runs.
each_process() {
    local n pid some=1
    for ((n = 1; n <= NODES; n++)); do
        if pid=$(node_pid "$n"); then "$@" "$pid" "node-$n"; some=0; fi
    done
    if pid=$(daemon_pid); then "$@" "$pid" "git daemon"; some=0; fi
    return "$some"
}

# The process may exit before the signal arrives, which is fine.
terminate() { say "stopping $2 (pid $1)"; kill -TERM "$1" 2>/dev/null || true; }
force_kill() { say "killing $2 (pid $1), which did not exit within $WAIT s"; kill -KILL "$1" 2>/dev/null || true; }

end_processes() {
    local deadline=$((SECONDS + WAIT))
    if ! each_process terminate; then
        say "no process of the cluster is running"
        return 0
    fi
    while each_process : && ((SECONDS < deadline)); do sleep 0.1; done
    each_process force_kill || true
    deadline=$((SECONDS + 10))
    while each_process :; do
        ((SECONDS < deadline)) || die "a process did not exit even after KILL" "to do: check ps and dmesg"
        sleep 0.1
    done
    rm -f "$DEMO"/node-*/pid "$DEMO/git-daemon.pid"
}

# Removes only containers and networks that carry the label with the id of a node of this cluster.
remove_containers() {
    local file id
    local -a containers networks
    for file in "$DEMO"/node-*/data/node-id; do
        [[ -s $file ]] || continue
        id=$(<"$file")
        mapfile -t containers < <(docker ps -aq --filter "label=troupe.node=$id")
        [[ ${#containers[@]} -eq 0 ]] || docker rm -fv "${containers[@]}" >/dev/null
        mapfile -t networks < <(docker network ls -q --filter "label=troupe.node=$id")
        [[ ${#networks[@]} -eq 0 ]] || docker network rm "${networks[@]}" >/dev/null
        say "removed ${#containers[@]} containers and ${#networks[@]} networks of node $id"
    done
}

purge() {
    if timeout 10 docker info >/dev/null 2>&1; then
        remove_containers
    else
        say "cannot remove containers of these nodes, because no Docker engine answers"
    fi
    rm -rf --one-file-system "$DEMO" 2>/dev/null ||
        die "cannot remove all of $DEMO: jobs may have left files owned by root" "to do: sudo rm -rf $DEMO"
    say "removed $DEMO"
}

main() {
    case ${1:-} in
        '' | --purge) ;;
        -h | --help) usage; return 0 ;;
        *) die "unknown argument '$1'" "to do: scripts/cluster-down.sh --help" ;;
    esac
    if [[ ! -e $LOCK ]]; then
        say "there is no demo cluster in $DEMO"
        return 0
    fi
    lock_cluster
    NODES=$(setting nodes)
    readonly NODES=${NODES:-0}
    end_processes
    if [[ ${1:-} == --purge ]]; then
        purge
    else
        say "kept the cluster's data in $DEMO; scripts/cluster-up.sh starts the cluster again"
    fi
}

main "$@"
