#!/usr/bin/env bash
# Measures logs, artifacts and caches on three nodes of this machine, each beside a plain tool.
#
#   scripts/bench/output.sh [log | latency | large | small | cache]...      (default: all)
#
# Needs root, Docker and 15 GB of free disk space. Run nothing else meanwhile. Node 1 runs the jobs, node 2
# keeps the copies because it is in another zone, and the client reads through node 3.
#
# Environment:
#   TROUPE_BIN   an optimized troupe; without it, the script builds one
#   BENCH_MB     size of the log and of the cache; the large artifact has twice as much (default 1000)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=bench-output
cd "$ROOT"
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh
PORT=17100 BENCH=$ROOT/target/bench-output
# shellcheck source=scripts/lib/bench.sh
source scripts/lib/bench.sh

readonly MB=${BENCH_MB:-1000} IMAGE=troupe/busybox:local DATA=$BENCH/data GIT_PORT=$((PORT + 28)) TLS_PORT=$((PORT + 29))
# Jobs wait here until their files are in place.
readonly GATE='mkfifo gate; cat gate'
SERVERS=() JOB='' WORKSPACE='' BEGUN=0

troupe_start() {
    TROUPE_RUNNER__EXECUTOR=docker TROUPE_RUNNER__NETWORK_GUARD=false \
        TROUPE_SECRETS__KEY_FILE=$BENCH/key TROUPE_NODE__MEMORY_MIB=8192 \
        TROUPE_NODE__LABELS="[\"node-$1\", \"zone=$(($1 % 2))\"]" \
        spawn_node "$TROUPE" "$BENCH/node-$1"
}

clean_up() {
    local pid node
    for pid in "${SERVERS[@]}"; do end_pid "$pid"; done
    for node in $(TROUPE_ADDR=http://127.0.0.1:$(http_port 3) "$TROUPE" nodes --json | jq -r '.items[].id'); do
        docker ps -aq --filter "label=troupe.node=$node" | xargs -r docker rm -f >/dev/null || true
        docker network ls -q --filter "label=troupe.node=$node" | xargs -r docker network rm >/dev/null || true
    done
    troupe_down
}

# Writes a workflow with one action after the gate. Arguments: NAME NODE ACTION INPUTS
workflow() {
    cat >"$BENCH/repo/.github/workflows/$1.yml" <<END
on: workflow_dispatch
jobs:
  $1:
    runs-on: node-$2
    # With this volume, the workspace is a folder of the node, into which the data can be linked.
    container: { image: '$IMAGE', volumes: ['\${{ github.workspace }}:/same'] }
    steps:
      - run: $GATE
      - { uses: actions/$3@v4, with: { path: data, $4 } }
END
}

set_up() {
    mkdir -p "$BENCH/repo/.github/workflows"
    (umask 077 && openssl rand -base64 32 >"$BENCH/key")
    workflow upload 1 upload-artifact 'name: data'
    workflow save 1 cache/save 'key: data'
    workflow restore-1 1 cache/restore 'key: data, fail-on-cache-miss: true'
    workflow restore-3 3 cache/restore 'key: data, fail-on-cache-miss: true'
    git -C "$BENCH/repo" init -q -b main
    git -C "$BENCH/repo" add .
    git -C "$BENCH/repo" -c user.name=bench -c user.email=bench@localhost commit -q -m Workflows
    "$(git --exec-path)/git-daemon" --reuseaddr --listen=127.0.0.1 "--port=$GIT_PORT" --export-all "--base-path=$BENCH" &
    SERVERS+=($!)
    troupe_up
    TROUPE_ADDR=http://127.0.0.1:$(http_port 3) TROUPE_TOKEN=$(cat "$BENCH"/node-*/data/admin-token)
    export TROUPE_ADDR TROUPE_TOKEN
    "$TROUPE" repo add bench "git://127.0.0.1:$GIT_PORT/repo" --secret "$(openssl rand -hex 16)" >/dev/null 2>&1
    (cd "$BENCH" && exec openssl s_server -quiet -WWW -accept "127.0.0.1:$TLS_PORT" -cert pki/node-1.pem -key pki/node-1-key.pem) &
    SERVERS+=($!)
}

# Starts a job with a command of troupe, waits until it is at its gate, and links the data into its workspace.
begin_job() {
    local gate deadline=$((SECONDS + 120))
    "$TROUPE" "$@" >/dev/null 2>&1
    until gate=$(compgen -G "$BENCH/node-*/data/attempts/*/workspace/gate") && [[ $gate != *"${JOB:-none}"* ]]; do
        ((SECONDS < deadline)) || die "timed out waiting for a job to start"
        sleep 0.1
    done
    WORKSPACE=${gate%/gate}
    JOB=$(basename "${WORKSPACE%-1/workspace}")
    [[ ! -d $DATA ]] || cp -al "$DATA" "$WORKSPACE"
}

micros() { printf '%s' "${EPOCHREALTIME//[.,]/}"; }
start_clock() { sync && BEGUN=$(micros); }
open_gate() { start_clock && : >"$WORKSPACE/gate"; }
end_job() { "$TROUPE" run watch "${JOB%.*}" >/dev/null 2>&1 || { "$TROUPE" logs "$JOB" --tail 10 && die "the job failed"; }; }
new_data() { rm -rf "$DATA" "$BENCH/out" && mkdir "$DATA" "$BENCH/out"; }

# Prints a figure, by default for the time since the clock was started. Arguments: WHAT MB [MICROSECONDS]
figure() {
    awk -v what="$1" -v mb="$2" -v us="${3:-$(($(micros) - BEGUN))}" \
        'BEGIN { printf "%-58s %7.2f s %6.0f MB/s\n", what, us / 1e6, mb * 1e6 / us }'
}

# Prints a figure for the action of the last job. Arguments: WHAT MB
step_figure() {
    figure "$@" "$(curl -sf -H "Authorization: Bearer $TROUPE_TOKEN" "$TROUPE_ADDR/v1/attempts/$JOB/1" |
        jq '.steps[1] | (.finished_at - .started_at) * 1000')"
}

# Prints the peak memory of each node in MiB.
peaks() { cat "$BENCH"/node-*/pid | xargs -I PID cat /proc/PID/status | awk '/^VmHWM/ { printf " %d", $2 / 1024 }'; }

# Prints this many MB of lines of 100 bytes, which compress to about a third.
text() { head -c $(($1 * 300000)) /dev/urandom | base64 -w 40 | sed "s/^/$(printf '%-59s' '   Compiling the next of many modules')/"; }

# Reads the whole log, prints a figure, and waits for the end of the input. Arguments: WHAT
read_log() {
    open_gate
    [[ $(head -c $((MB * 1000000)) | wc -c) -eq $((MB * 1000000)) ]] || die "$1 ended early"
    figure "$1" "$MB"
    cat >/dev/null
}

bench_log() {
    local container before option
    new_data
    text "$MB" >"$DATA/text"
    mkfifo "$BENCH/out/gate"
    container=$(docker run -d --network none -v "$BENCH:/bench" "$IMAGE" cat /bench/out/gate /bench/data/text)
    docker logs -f "$container" | WORKSPACE=$BENCH/out read_log 'docker logs -f'
    docker rm "$container" >/dev/null
    begin_job submit "$GATE data/text" --image "$IMAGE" --label node-1
    before=$(peaks)
    "$TROUPE" logs -f "$JOB" 2>/dev/null | read_log 'troupe logs -f'
    say "peak memory of the nodes in MiB, before:$before; after the log was sealed and copied:$(peaks)"
    for option in --tail=10000 "--from=$(((MB - 1) * 1000000))"; do
        start_clock
        "$TROUPE" logs "$JOB" "$option" >/dev/null 2>&1
        figure "troupe logs $option of the sealed log" 1
    done
}

bench_latency() {
    local sent
    new_data
    begin_job submit "$GATE" --image "$IMAGE" --label node-1
    # The pauses vary, so that lines come both to a busy runner and to an idle one.
    { for n in $(seq 300); do sleep "$((n == 1)).$(printf '%03d' $((RANDOM % (n % 10 ? 50 : 500))))" && micros && echo; done; } >"$WORKSPACE/gate" &
    "$TROUPE" logs -f "$JOB" 2>/dev/null | while read -r sent; do echo $((${EPOCHREALTIME//[.,]/} - sent)); done | sort -n |
        awk '{ ms[NR] = $1 / 1000 } END { printf "%d lines to the follower: p50 %.0f ms, p99 %.0f ms, max %.0f ms\n", NR, ms[int(NR / 2)], ms[int(NR * 0.99)], ms[NR] }'
}

# Uploads the data as an artifact, and downloads it. Arguments: MB
artifact() {
    begin_job dispatch bench upload.yml
    open_gate
    end_job
    figure 'upload and copy, until the job has ended' "$1"
    step_figure '  of that, the upload' "$1"
    start_clock
    "$TROUPE" artifacts "$JOB" --download "$BENCH/out/got" >/dev/null 2>&1
    figure 'download through a node without a copy' "$1"
    diff -r "$DATA" "$BENCH/out/got/data"
}

# Packs and unpacks the data with tar and zstd. Arguments: MB
plain_archive() {
    start_clock
    tar -c -C "$DATA" . | zstd -q >"$BENCH/out/data.zst"
    sync "$BENCH/out/data.zst"
    figure 'tar | zstd, synced' "$1"
    start_clock
    zstd -dc "$BENCH/out/data.zst" | tar -x -C "$BENCH/out"
    figure 'zstd -d | tar -x' "$1"
}

bench_large() {
    new_data
    head -c $((2 * MB * 1000000)) /dev/urandom >"$DATA/random"
    start_clock
    curl -sf --insecure -o "$BENCH/out/random" "https://127.0.0.1:$TLS_PORT/data/random"
    sync "$BENCH/out/random"
    figure 'openssl s_server to curl, synced' $((2 * MB))
    rm "$BENCH/out/random"
    artifact $((2 * MB))
}

bench_small() {
    new_data
    text 80 | split -b 4000 -a 4 - "$DATA/"
    plain_archive 80
    artifact 80
}

bench_cache() {
    local node
    new_data
    text "$MB" | split -b 500000 -a 4 - "$DATA/"
    plain_archive "$MB"
    begin_job dispatch bench save.yml
    open_gate
    end_job
    step_figure 'save the cache' "$MB"
    new_data
    for node in 1 3; do
        begin_job dispatch bench "restore-$node.yml"
        open_gate
        end_job
        step_figure "restore it on node $node" "$MB"
    done
}

main() {
    local part packages
    (($#)) || set -- log latency large small cache
    for part; do declare -F "bench_$part" >/dev/null || { usage && return 2; }; done
    mapfile -t packages < <(missing_packages git:git curl:curl jq:jq openssl:openssl zstd:zstd)
    install_packages "${packages[@]}"
    [[ -n ${TROUPE_BIN:-} ]] || { find_rust && cargo build --profile dist --locked -p node; }
    TROUPE=$(realpath "${TROUPE_BIN:-${CARGO_TARGET_DIR:-target}/dist/troupe}")
    scripts/dev/docker-up.sh && scripts/base-image.sh
    rm -rf "$BENCH"
    trap clean_up EXIT
    set_up
    for part; do
        say "--- $part"
        "bench_$part"
    done
    say "peak memory of the nodes in MiB:$(peaks)"
}

main "$@"
