#!/usr/bin/env bash
# Compares the queue with a RabbitMQ quorum queue: enqueues, and enqueue-take-finish cycles per second.
#
#   scripts/bench/queue.sh [CLIENTS...]        (default 64 1024)
#
# Each system has three processes on loopback and on the same disk. They are measured in turn, with jobs of 512
# bytes. Each client waits until a majority has synced its job before it sends the next. For cycles there are as
# many workers as clients, each holds one job at a time, and the clock stops when the last job is finished.
#
# RabbitMQ's speed depends on how its clients connect, so it is measured in three ways, and the fastest one counts.
# Like Troupe's clients, they connect to the leader.
#
# Environment: as for peers.sh, and
#   QUEUE_BIN          the `queue` bench of raft-store; without it, the script builds it
#   BENCH_SECONDS      how long the clients send in each stage (default 3)
#   BENCH_ROUNDS       how often each stage is measured (default 2)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=bench-queue
cd "$ROOT"
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"
PORT=${BENCH_PORT:-17000}
# shellcheck source=scripts/lib/bench.sh
source "$ROOT/scripts/lib/bench.sh"
# shellcheck source=scripts/lib/bench-peers.sh
source "$ROOT/scripts/lib/bench-peers.sh"

readonly LENGTH=${BENCH_SECONDS:-3} ROUNDS=${BENCH_ROUNDS:-2}

build_queue() {
    QUEUE=${QUEUE_BIN:-}
    [[ -z $QUEUE ]] || return 0
    find_rust
    QUEUE=$(cargo bench --locked -p raft-store --bench queue --no-run --message-format json-render-diagnostics |
        jq -r 'select(.target.name == "queue") | .executable')
}

# Runs one stage and appends its row. Arguments: WHAT SYSTEM COMMAND...
record() {
    "${@:3}" >"$HERE/out" 2>>"$HERE/words" || die "failed to measure $1 of $2" "$(tail -n 3 "$HERE/words")"
    jq -e '.stages[0].errors | length == 0' "$HERE/out" >/dev/null || die "$2 refused jobs" "to do: read $HERE/out"
    jq -c --arg what "$1" --arg name "$2" \
        '.stages[0] | . + {what: $what, name: $name, rate: (.cycles_per_second // .submits_per_second)}' \
        "$HERE/out" >>"$HERE/rows"
}

# Arguments: WHAT PEER CLIENTS
record_rabbit() {
    local stage=("$PEERS" "$2" --nodes "127.0.0.1:$(at 40 1)" --clients "$3" --seconds "$LENGTH")
    record "$1" "rabbitmq, 1 channel" "${stage[@]}" --connections 1 --share-channels
    record "$1" "rabbitmq, 8 channels" "${stage[@]}" --connections 8 --share-channels
    record "$1" "rabbitmq, a channel per client" "${stage[@]}" --connections 8
}

# Each stage begins with an empty queue. Troupe keeps the records of jobs, so it gets a new cluster.
measure() {
    troupe_up
    record enqueue troupe over_links submit --clients "$1" --seconds "$LENGTH" --max 1000000 --json
    troupe_down
    record_rabbit enqueue rabbitmq "$1"
    record cycles troupe env BENCH_DIR="$HERE" "$QUEUE" cycles "$1" "$LENGTH"
    record_rabbit cycles rabbitmq-cycles "$1"
}

show() {
    printf '\n| what | clients | system | per second, mean | each round | over the fastest rabbitmq |\n|---|---|---|---|---|---|\n'
    jq -sr 'group_by([.what != "enqueue", .clients])[]
        | group_by(.name) | map(.[0] + {mean: (map(.rate) | add / length), all: map(.rate | round | tostring)})
        | (map(select(.name != "troupe") | .mean) | max) as $best | .[]
        | "| \(.what) | \(.clients) | \(.name) | \(.mean | round) | \(.all | join(", ")) | \(.mean / $best * 100 | round / 100) x |"' \
        "$HERE/rows"
    cat <<END

RabbitMQ $(env "${RABBIT[@]}" rabbitmqctl -q version). What differs:
- Troupe commits four times in a cycle (submit, place, start, finish), confirms each, and keeps the job's record.
  RabbitMQ confirms only the publish. An AMQP ack is not confirmed, and one ack may cover many messages.
- Troupe's links use mutual TLS. RabbitMQ uses clear text.
- Troupe's runners are simulated inside its three processes, without actors, heartbeats or containers. RabbitMQ's
  workers are in the clients' process, and each message is sent to them.
END
}

main() {
    local round clients
    case ${1:-} in -h | --help) usage; return 0 ;; esac
    [[ $# -gt 0 ]] || set -- 64 1024
    # shellcheck disable=SC2119  # No further packages.
    install_missing
    build
    build_queue
    begin
    say "starting three RabbitMQ nodes"
    rabbit_up
    await_rabbit
    # Erlang loads code when it is first used.
    "$PEERS" rabbitmq-cycles --nodes "$(nodes 40)" --clients 8 --seconds 1 >/dev/null
    for ((round = 1; round <= ROUNDS; round++)); do
        for clients in "$@"; do
            say "round $round of $ROUNDS with $clients clients; load before: $(cut -d' ' -f1-3 /proc/loadavg)"
            measure "$clients"
        done
    done
    show
    [[ -z ${BENCH_JSON:-} ]] || jq -s . "$HERE/rows" >"$BENCH_JSON"
}

main "$@"
