# shellcheck shell=bash
# Functions for benchmarks: a cluster of three Troupe processes on this machine, without containers and
# without a demo repository. All settings that affect durability have their defaults.
#
# Source this after common.sh; do not run it. All files are in the directory $BENCH. The caller sets TROUPE
# (the binary), PORT (the first of thirty ports) and an EXIT trap that calls troupe_down. It calls
# find_bench before it measures.

: "${PORT:=17000}"

# Builds the measuring program unless TROUPE_BENCH_BIN names it, and makes that path absolute.
find_bench() {
    if [[ -z ${TROUPE_BENCH_BIN:-} ]]; then
        find_rust
        TROUPE_BENCH_BIN=$(cargo build --profile dist --locked -p bench --message-format json-render-diagnostics |
            sed -n 's/.*"executable":"\([^"]*troupe-bench\)".*/\1/p')
    fi
    TROUPE_BENCH_BIN=$(realpath "$TROUPE_BENCH_BIN")
}

# The Nth node's ports, as in cluster-up.sh.
http_port() { printf '%d' $((PORT + 10 * ($1 - 1))); }
cluster_port() { printf '%d' $((PORT + 10 * ($1 - 1) + 1)); }
metrics_port() { printf '%d' $((PORT + 10 * ($1 - 1) + 2)); }

list() { local IFS=,; printf '%s' "$*"; }
cluster_ports() { list "127.0.0.1:$(cluster_port 1)" "127.0.0.1:$(cluster_port 2)" "127.0.0.1:$(cluster_port 3)"; }

troupe_config() {
    local n=$1 i seeds=
    for i in 1 2 3; do seeds+="${seeds:+, }\"127.0.0.1:$(cluster_port "$i")\""; done
    cat <<END
[node]
name = "node-$n"
data_dir = '$BENCH/node-$n/data'
cpu_millis = 1000
memory_mib = 1024

[http]
listen = "127.0.0.1:$(http_port "$n")"
max_connections = 4096
max_connections_per_address = 4096

[cluster]
listen = "127.0.0.1:$(cluster_port "$n")"
seeds = [$seeds]
bootstrap_expect = 3
ca = '$BENCH/pki/ca.pem'
cert = '$BENCH/pki/node-$n.pem'
key = '$BENCH/pki/node-$n-key.pem'

[metrics]
listen = "127.0.0.1:$(metrics_port "$n")"

# Submitted jobs request a label that no node has, so they never run and no Docker engine is needed.
[runner]
executor = "fake"
END
}

# Starts node N, or starts it again.
troupe_start() { spawn_node "$TROUPE" "$BENCH/node-$1"; }

# Starts a new cluster and waits until all nodes know a leader.
troupe_up() {
    local n deadline=$((SECONDS + 60))
    mkdir -p "$BENCH"
    "$TROUPE" ca init --dir "$BENCH/pki" >/dev/null
    for n in node-1 node-2 node-3 bench; do "$TROUPE" ca issue "$n" --ca "$BENCH/pki" --out "$BENCH/pki" >/dev/null; done
    for n in 1 2 3; do
        mkdir -p "$BENCH/node-$n"
        troupe_config "$n" >"$BENCH/node-$n/config.toml"
        troupe_start "$n"
    done
    for n in 1 2 3; do
        until curl -s --fail --max-time 2 -o /dev/null "http://127.0.0.1:$(http_port "$n")/readyz"; do
            ((SECONDS < deadline)) || die "timed out after 60 s waiting for node-$n" "to do: read $BENCH/node-$n/node.log"
            sleep 0.1
        done
    done
    until cat "$BENCH"/node-*/data/admin-token >/dev/null 2>&1; do
        ((SECONDS < deadline)) || die "timed out waiting for a node to write the admin token" "to do: read $BENCH/node-*/node.log"
        sleep 0.1
    done
    TROUPE_ADDR=http://127.0.0.1:$(http_port 1) TROUPE_TOKEN=$(cat "$BENCH"/node-*/data/admin-token) \
        "$TROUPE" token create bench --right submit >"$BENCH/token" 2>"$BENCH/words" ||
        die "failed to create a token" "$(<"$BENCH/words")"
}

# Stops a process and waits until it has exited. With a minus before the pid, stops the process group.
end_pid() {
    local pid=$1 deadline=$((SECONDS + 20))
    kill -TERM -- "$pid" 2>/dev/null || return 0
    while kill -0 -- "$pid" 2>/dev/null; do
        if ((SECONDS >= deadline)); then kill -KILL -- "$pid" 2>/dev/null || true; fi
        sleep 0.1
    done
}

# Stops the cluster and deletes all its files.
troupe_down() {
    local n
    for n in 1 2 3; do [[ ! -s $BENCH/node-$n/pid ]] || end_pid "$(<"$BENCH/node-$n/pid")"; done
    rm -rf "$BENCH"
}

# Runs `troupe-bench WHAT` over the links of the cluster. Uses TROUPE_TOKEN, or the benchmark's own token.
over_links() {
    local what=$1
    shift
    TROUPE_TOKEN=${TROUPE_TOKEN:-$(<"$BENCH/token")} "$TROUPE_BENCH_BIN" "$what" --nodes "$(cluster_ports)" --ca "$BENCH/pki/ca.pem" --cert "$BENCH/pki/bench.pem" \
        --key "$BENCH/pki/bench-key.pem" --disk "$BENCH" "$@"
}

# Runs `troupe-bench submit` over HTTP.
over_http() {
    TROUPE_ADDR=$(list "http://127.0.0.1:$(http_port 1)" "http://127.0.0.1:$(http_port 2)" "http://127.0.0.1:$(http_port 3)") \
        TROUPE_TOKEN=$(cat "$BENCH"/node-*/data/admin-token) "$TROUPE_BENCH_BIN" submit --http --disk "$BENCH" "$@"
}
