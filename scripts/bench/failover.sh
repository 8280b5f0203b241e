#!/usr/bin/env bash
# Measures how long submits are not accepted after the leader stops. Runs three nodes on this machine and
# stops each leader in turn.
#
#   scripts/bench/failover.sh [--planned] [OPTIONS of `troupe-bench failover`]
#
# By default the leader is killed with kill -9, and started again after another node has taken over. With
# --planned it hands over (`troupe cluster transfer-leader`).
#
# Environment:
#   TROUPE_BIN         the troupe binary to measure; without it, the script builds one
#   TROUPE_BENCH_BIN   the same for troupe-bench, which measures it
#   BENCH_DIR          folder for temporary data (default target/bench); must be on the disk to be measured
#   BENCH_PORT         the first of thirty ports (default 17000)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=bench-failover
cd "$ROOT"
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"
PORT=${BENCH_PORT:-17000}
# shellcheck source=scripts/lib/bench.sh
source "$ROOT/scripts/lib/bench.sh"
BENCH=$(realpath -m "${BENCH_DIR:-target/bench}")/failover

build() {
    local target
    TROUPE=${TROUPE_BIN:-}
    if [[ -z $TROUPE ]]; then
        find_rust
        target=$(cargo metadata --no-deps --format-version 1 | sed -n 's/.*"target_directory":"\([^"]*\)".*/\1/p')
        cargo build --profile dist --locked -p node
        TROUPE=$target/dist/troupe
    fi
    find_bench
}

finish() {
    local status=$?
    trap - EXIT
    troupe_down
    exit "$status"
}

main() {
    case ${1:-} in -h | --help) usage; return 0 ;; esac
    build
    rm -rf "$BENCH"
    trap finish EXIT
    trap 'exit 130' INT TERM
    troupe_up
    # `troupe-bench` runs the commands below in its own shell, which needs these variables.
    export BENCH TROUPE
    if [[ ${1:-} == --planned ]]; then
        shift
        TROUPE_ADDR="http://127.0.0.1:$(http_port 1)" TROUPE_TOKEN=$(cat "$BENCH"/node-*/data/admin-token)
        export TROUPE_ADDR TROUPE_TOKEN
        # shellcheck disable=SC2016
        over_links failover --end '"$TROUPE" cluster transfer-leader >/dev/null' "$@"
    else
        # shellcheck disable=SC2016
        over_links failover "$@" --end 'kill -9 "$(cat "$BENCH/$TROUPE_LEADER/pid")"' --back '
            dir=$BENCH/$TROUPE_LEADER
            setsid "$TROUPE" node --config "$dir/config.toml" >>"$dir/node.log" 2>&1 </dev/null &
            echo $! >"$dir/pid"'
    fi
}

main "$@"
