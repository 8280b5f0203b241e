#!/usr/bin/env bash
# Compares the speed of durable submits with etcd, RabbitMQ and NATS JetStream, on this machine, one after the
# other.
#
#   scripts/bench/peers.sh [CLIENTS...]        (default 1 64 1024)
#
# Installs missing Debian packages, starts three processes of each system on loopback, all on the same disk,
# and lets closed-loop clients send records of 512 bytes to each system in turn. Stops and removes everything
# at the end, also when interrupted.
#
# Conditions: each system has three replicas. Every client waits for the answer to its record before it sends
# the next. The clients of a system share 8 connections. Troupe opens its links to the leader, one per
# concurrent batch and at most 8; all other connections are spread over the nodes. Only over HTTP/1.1 does
# each client have its own connection. Troupe encrypts and authenticates its links; HTTP and the others use
# clear text. Troupe, etcd and RabbitMQ answer when a majority has synced the record (fdatasync). NATS answers
# when a majority has written it, and syncs every two minutes, which is its default.
#
# Environment:
#   TROUPE_BIN         the troupe binary to measure; without it, the script builds one
#   TROUPE_BENCH_BIN   the same for troupe-bench, which measures it
#   PEERS_BIN          the clients of the other systems; without it, the script builds them from scripts/bench/peers
#   BENCH_RABBITMQ     folder with rabbitmq-server, rabbitmqctl and their Erlang; without it, Debian's are used
#   BENCH_DIR          folder for temporary data (default target/bench); must be on the disk to be measured
#   BENCH_SECONDS      duration of each stage (default 5)
#   BENCH_PORT         the first of eighty ports (default 17000)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=bench-peers
cd "$ROOT"
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"
PORT=${BENCH_PORT:-17000}
# shellcheck source=scripts/lib/bench.sh
source "$ROOT/scripts/lib/bench.sh"
# shellcheck source=scripts/lib/bench-peers.sh
source "$ROOT/scripts/lib/bench-peers.sh"

readonly LENGTH=${BENCH_SECONDS:-5}

# --- peers --------------------------------------------------------------------------------------------------

etcd_up() {
    local n cluster dir=$HERE/etcd
    mkdir -p "$dir"
    cluster=$(list "e1=http://127.0.0.1:$(at 30 4)" "e2=http://127.0.0.1:$(at 30 5)" "e3=http://127.0.0.1:$(at 30 6)")
    for n in 1 2 3; do
        run "$dir/$n.log" etcd --name "e$n" --data-dir "$dir/$n" --log-level error \
            --listen-client-urls "http://127.0.0.1:$(at 30 "$n")" --advertise-client-urls "http://127.0.0.1:$(at 30 "$n")" \
            --listen-peer-urls "http://127.0.0.1:$(at 33 "$n")" --initial-advertise-peer-urls "http://127.0.0.1:$(at 33 "$n")" \
            --initial-cluster "$cluster" --initial-cluster-state new
    done
}

nats_up() {
    local n i dir=$HERE/nats
    mkdir -p "$dir"
    for n in 1 2 3; do
        {
            printf 'server_name: n%d\nlisten: "127.0.0.1:%d"\n' "$n" "$(at 50 "$n")"
            printf 'jetstream { store_dir: "%s/%d" }\n' "$dir" "$n"
            printf 'cluster { name: bench, listen: "127.0.0.1:%d", routes: [\n' "$(at 53 "$n")"
            for i in 1 2 3; do printf '"nats://127.0.0.1:%d"\n' "$(at 53 "$i")"; done
            printf '] }\n'
        } >"$dir/$n.conf"
        run "$dir/$n.log" nats-server -c "$dir/$n.conf"
    done
}

etcd_ready() { curl -s --fail --max-time 2 "http://127.0.0.1:$(at 30 "$1")/health" | grep -q true; }

all_ready() {
    local n
    for n in 1 2 3; do
        await "etcd $n" 30 etcd_ready "$n"
        await "nats $n" 30 listens "$(at 50 "$n")"
    done
    await_rabbit
}

# --- measuring ----------------------------------------------------------------------------------------------

# Measures each system with this number of clients, and appends a row of JSON for each: the stage and the
# system's name.
measure() {
    local clients=$1 rows=$HERE/rows
    over_links submit --clients "$clients" --seconds "$LENGTH" --max 1000000 --json >"$HERE/out" 2>>"$HERE/words"
    jq -c '.stages[0] + {name: "troupe, links"}' "$HERE/out" >>"$rows"
    "$PEERS" etcd --nodes "$(nodes 30)" --clients "$clients" --seconds "$LENGTH" >"$HERE/out"
    jq -c '.stages[0] + {name: "etcd"}' "$HERE/out" >>"$rows"
    "$PEERS" rabbitmq --nodes "$(nodes 40)" --clients "$clients" --seconds "$LENGTH" >"$HERE/out"
    jq -c '.stages[0] + {name: "rabbitmq"}' "$HERE/out" >>"$rows"
    "$PEERS" nats --nodes "$(nodes 50)" --clients "$clients" --seconds "$LENGTH" >"$HERE/out"
    jq -c '.stages[0] + {name: "nats (no sync)"}' "$HERE/out" >>"$rows"
    over_http --clients "$clients" --seconds "$LENGTH" --json >"$HERE/out" 2>>"$HERE/words"
    jq -c '.stages[0] + {name: "troupe, http/1.1"}' "$HERE/out" >>"$rows"
    over_http --http2 --clients "$clients" --seconds "$LENGTH" --json >"$HERE/out" 2>>"$HERE/words"
    jq -c '.stages[0] + {name: "troupe, http/2"}' "$HERE/out" >>"$rows"
}

show() {
    printf '\n%-16s %7s %10s %8s %8s %8s %7s %22s\n' system clients records/s 'p50 ms' 'p99 ms' 'max ms' errors 'troupe over links is'
    jq -sr '(map(select(.name == "troupe, links")) | map({(.clients | tostring): .submits_per_second}) | add) as $ours
        | .[] | [.name, .clients, .submits_per_second, .latency.p50_ms, .latency.p99_ms, .latency.max_ms,
                 ([.errors[]] | add // 0), ($ours[.clients | tostring] / .submits_per_second)] | @tsv' "$HERE/rows" |
        while IFS=$'\t' read -r name clients rate p50 p99 max errors ratio; do
            printf '%-16s %7d %10.0f %8.2f %8.2f %8.1f %7d %20.1f x\n' "$name" "$clients" "$rate" "$p50" "$p99" "$max" "$errors" "$ratio"
        done
    cat <<'END'

Records of 512 bytes, three processes per system, one disk. Each client waits for its answer before it sends again.
The clients of a system share 8 connections, except "troupe, http/1.1" (one connection each). etcd's use HTTP/2.
Troupe's links use mutual TLS; all else is clear text. troupe, etcd and rabbitmq answer after fdatasync on a majority,
nats after a write without a sync.
END
}

main() {
    local clients
    case ${1:-} in -h | --help) usage; return 0 ;; esac
    [[ $# -gt 0 ]] || set -- 1 64 1024
    install_missing etcd:etcd-server nats-server:nats-server
    build
    begin
    say "starting three processes of each system"
    rabbit_up
    etcd_up
    nats_up
    troupe_up
    all_ready
    for clients in "$@"; do
        say "measuring each system with $clients clients for $LENGTH s; load before: $(cut -d' ' -f1-3 /proc/loadavg)"
        measure "$clients"
    done
    show
}

main "$@"
