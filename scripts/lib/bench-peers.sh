# shellcheck shell=bash
# Functions for benchmarks beside other systems: their clients, a RabbitMQ cluster, and the cleanup.
#
# Source this after bench.sh; do not run it. All files are in the directory $HERE.

HERE=$(realpath -m "${BENCH_DIR:-target/bench}")
readonly HERE
# shellcheck disable=SC2034  # bench.sh reads it.
BENCH=$HERE/troupe
PIDS=() RABBIT=()
PATH=${BENCH_RABBITMQ:-/usr/lib/rabbitmq/bin}:$PATH

# Installs what is missing. Arguments: further COMMAND:PACKAGE...
install_missing() {
    local packages
    mapfile -t packages < <(
        missing_packages curl:curl jq:jq "$@"
        [[ -n ${BENCH_RABBITMQ:-} ]] || missing_packages rabbitmq-server:rabbitmq-server
        [[ -n ${PEERS_BIN:-} ]] || missing_packages cc:gcc protoc:protobuf-compiler
    )
    install_packages "${packages[@]}"
}

build() {
    local target
    TROUPE=${TROUPE_BIN:-} PEERS=${PEERS_BIN:-}
    [[ -n $TROUPE && -n $PEERS ]] || find_rust
    target=$(cargo metadata --no-deps --format-version 1 | jq -r .target_directory)
    if [[ -z $TROUPE ]]; then
        cargo build --profile dist --locked -p node
        TROUPE=$target/dist/troupe
    fi
    find_bench
    if [[ -z $PEERS ]]; then
        cargo build --release --locked --manifest-path scripts/bench/peers/Cargo.toml --target-dir "$target/peers"
        PEERS=$target/peers/release/peers
    fi
}

# Prints the Nth client port of a system. The systems' ports start at PORT plus 30 (etcd), 40 (rabbit) and 50
# (nats).
at() { printf '%d' $((PORT + $1 + $2)); }
nodes() { list "127.0.0.1:$(at "$1" 1)" "127.0.0.1:$(at "$1" 2)" "127.0.0.1:$(at "$1" 3)"; }

# Starts a process in the background with its output in the file LOG. Arguments: LOG COMMAND...
run() {
    local log=$1
    shift
    setsid "$@" >"$log" 2>&1 </dev/null &
    PIDS+=("$!")
}

# Sets RABBIT to the environment of RabbitMQ's Nth node. RabbitMQ's wrapper script insists on running as root
# or rabbitmq, so the server is started without it. The script also starts its own epmd, on a separate port.
rabbit() {
    local n=$1 dir=$HERE/rabbit
    RABBIT=(
        HOME="$dir" ERL_EPMD_PORT="$(at 40 9)" ERL_EPMD_ADDRESS=127.0.0.1 RABBITMQ_NODENAME="r$n@localhost"
        RABBITMQ_NODE_PORT="$(at 40 "$n")" RABBITMQ_DIST_PORT="$(at 43 "$n")" RABBITMQ_MNESIA_BASE="$dir/$n"
        RABBITMQ_LOG_BASE="$dir/$n-log" RABBITMQ_CONFIG_FILE="$dir/rabbitmq.conf"
        RABBITMQ_ENABLED_PLUGINS_FILE="$dir/plugins" RABBITMQ_PID_FILE="$dir/$n.pid" RABBITMQ_NODE_IP_ADDRESS=127.0.0.1
    )
}

rabbit_up() {
    local n dir=$HERE/rabbit
    mkdir -p "$dir"
    printf '[].\n' >"$dir/plugins"
    head -c 15 /dev/urandom | base64 | tr -d '/+=' >"$dir/.erlang.cookie"
    chmod 400 "$dir/.erlang.cookie"
    {
        printf 'cluster_formation.peer_discovery_backend = classic_config\n'
        for n in 1 2 3; do printf 'cluster_formation.classic_config.nodes.%d = r%d@localhost\n' "$n" "$n"; done
        printf 'loopback_users.guest = true\n'
    } >"$dir/rabbitmq.conf"
    run "$dir/epmd.log" env ERL_EPMD_ADDRESS=127.0.0.1 epmd -port "$(at 40 9)"
    for n in 1 2 3; do
        mkdir -p "$dir/$n" "$dir/$n-log"
        rabbit "$n"
        run "$dir/$n.log" env "${RABBIT[@]}" rabbitmq-server
    done
}

listens() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

# Repeats the command until it succeeds. Arguments: WHAT SECONDS COMMAND...
await() {
    local what=$1 deadline=$((SECONDS + $2))
    shift 2
    until "$@" >/dev/null 2>&1; do
        ((SECONDS < deadline)) || die "timed out waiting for $what" "to do: read the logs in $HERE"
        sleep 0.3
    done
}

rabbit_ready() {
    rabbit 1
    env "${RABBIT[@]}" rabbitmqctl -q --node r1@localhost await_online_nodes 3 --timeout 5
}

await_rabbit() {
    local n
    for n in 1 2 3; do await "rabbitmq $n" 90 listens "$(at 40 "$n")"; done
    await "rabbitmq's cluster" 90 rabbit_ready
}

finish() {
    local status=$? pid
    trap - EXIT
    troupe_down
    # End each process group, because some of these processes start others.
    for pid in "${PIDS[@]}"; do end_pid "-$pid"; done
    if [[ $status -eq 0 ]]; then rm -rf "$HERE"; else say "failed (status $status); the logs are in $HERE"; fi
    exit "$status"
}

# Creates the directory. From here on, everything is stopped when the script ends.
begin() {
    ! listens "$(at 40 1)" || die "port $(at 40 1) is in use" "to do: BENCH_PORT=$((PORT + 1000)) scripts/bench/${PROGRAM#bench-}.sh"
    rm -rf "$HERE"
    mkdir -p "$HERE"
    trap finish EXIT
    trap 'exit 130' INT TERM
}
