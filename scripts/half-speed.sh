#!/usr/bin/env bash
# Runs a command while the whole machine has half of its speed. Needs root.
#
#   scripts/half-speed.sh COMMAND [ARGUMENT]...      e.g. scripts/half-speed.sh .ci/run
#
# A real-time process takes half of each processor. A limit on the command alone would miss the Docker engine and
# its containers.
set -euo pipefail

readonly PROGRAM=half-speed
# shellcheck source=scripts/lib/common.sh
source "$(dirname "${BASH_SOURCE[0]}")/lib/common.sh"

# Spins for the first half of every 3 ms and sleeps for the second, until this script ends.
spin() {
    local never rest
    exec {never}<> <(:)
    while kill -0 $$ 2>/dev/null; do
        while ((${EPOCHREALTIME/[.,]/} % 3000 < 1500)); do :; done
        printf -v rest '0.%06d' $((3000 - ${EPOCHREALTIME/[.,]/} % 3000))
        read -r -t "$rest" -u "$never" || true
    done
}

main() {
    local processor
    [[ $# -gt 0 ]] || die "expected a command" "usage: scripts/half-speed.sh COMMAND [ARGUMENT]..."
    chrt --fifo 1 true || die "cannot start a real-time process" "to do: run this as root"
    while read -r processor; do
        spin &
        taskset --cpu-list --pid "$processor" $! >/dev/null
        chrt --fifo --pid 1 $!
    done < <(lscpu --online --parse=cpu | grep -v '^#')
    "$@"
}

main "$@"
