#!/usr/bin/env bash
# Runs a command while the whole machine has half of its speed. Needs root.
#
#   scripts/dev/half-speed.sh COMMAND [ARGUMENT]...      e.g. scripts/dev/half-speed.sh .ci/run
#
# A real-time process takes half of each processor. A limit on the command alone would miss the Docker engine and
# its containers.
set -euo pipefail

readonly PROGRAM=half-speed
# shellcheck source=scripts/lib/common.sh
source "$(dirname "${BASH_SOURCE[0]}")/../lib/common.sh"

# In microseconds. Each switch costs time too: at 22 ms rustc takes 2.2 times as long, at 3 ms about 2.5 times.
readonly PERIOD=22000

# Spins for the first half of every period and sleeps for the second, until this script ends.
spin() {
    local never rest
    exec {never}<> <(:)
    while kill -0 $$ 2>/dev/null; do
        while ((${EPOCHREALTIME/[.,]/} % PERIOD < PERIOD / 2)); do :; done
        printf -v rest '0.%06d' $((PERIOD - ${EPOCHREALTIME/[.,]/} % PERIOD))
        read -r -t "$rest" -u "$never" || true
    done
}

main() {
    local processor
    [[ $# -gt 0 ]] || die "expected a command" "usage: scripts/dev/half-speed.sh COMMAND [ARGUMENT]..."
    chrt --fifo 1 true || die "cannot start a real-time process" "to do: run this as root"
    while read -r processor; do
        spin &
        taskset --cpu-list --pid "$processor" $! >/dev/null
        chrt --fifo --pid 1 $!
    done < <(lscpu --online --parse=cpu | grep -v '^#')
    "$@"
}

main "$@"
