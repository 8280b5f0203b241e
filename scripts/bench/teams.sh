#!/usr/bin/env bash
# Measures what people and repositories cost: durable submits and the list of runs, in an earlier build and in this
# one, measured alternately.
#
#   EARLIER_BIN=FILE TROUPE_BIN=FILE scripts/bench/teams.sh [TURNS]      (default 4)
#
# Each case runs three processes on loopback. Run nothing else meanwhile.
#
#   earlier    the earlier build, with a service token
#   empty      this build without people, with a service token
#   service    this build with the people and repositories, with a service token
#   person     the same, with the token of a person who has ten repositories and may run ad hoc jobs
#   outsider   the same for a person who may not, and therefore sees none of the runs; only the list
#
# The people sign in through a mock of Gitea. The runs are ad hoc jobs. Prints the mean rates, their ratio to the
# earlier build with its standard error, and the processor time of the three nodes for one request. For a submit,
# that includes cancelling it.
#
# Environment:
#   EARLIER_BIN    an optimized troupe of the commit to compare with
#   TROUPE_BIN     an optimized troupe of this repository
#   BENCH_SECONDS  duration of each stage of submits (default 3)
#   BENCH_PEOPLE   number of people (default 10000)
#   BENCH_REPOS    number of repositories, at least 20 (default 1000)
#   BENCH_RUNS     number of finished runs when the list is measured (default 10000)
#   BENCH_LISTS    number of requests for the list to each node, one after the other (default 1000)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=bench-teams
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"

readonly LENGTH=${BENCH_SECONDS:-3} PEOPLE=${BENCH_PEOPLE:-10000} REPOS=${BENCH_REPOS:-1000} RUNS=${BENCH_RUNS:-10000}
readonly LISTS=${BENCH_LISTS:-1000} HERE=$ROOT/target/bench-teams
PORT=17000 BENCH=$HERE/run
readonly FORGE=http://127.0.0.1:$((PORT + 29))
# shellcheck source=scripts/lib/bench.sh
source "$ROOT/scripts/lib/bench.sh"

usage() { sed -n '2,/^set /{/^set /d;s/^# \{0,1\}//;p}' "${BASH_SOURCE[0]}"; }

node_url() { printf 'http://127.0.0.1:%d' "$(http_port "$1")"; }

stop_nodes() {
    local n
    # All at once, so that none waits to hand the leadership over.
    for n in 1 2 3; do kill -KILL "$(<"$BENCH/node-$n/pid")"; done
    for n in 1 2 3; do
        wait "$(<"$BENCH/node-$n/pid")" || true
        rm "$BENCH/node-$n/pid"
    done
} 2>/dev/null

start_nodes() {
    local n
    for n in 1 2 3; do troupe_start "$n"; done
    for n in 1 2 3; do
        curl --silent --fail --retry 120 --retry-delay 1 --retry-all-errors -o /dev/null "$(node_url "$n")/readyz" ||
            die "timed out waiting for node-$n" "$(tail "$BENCH/node-$n/node.log")"
    done
}

# Creates a cluster and keeps its files, so that every stage starts from the same state.
# Arguments: NAME BINARY [COMMAND that fills it]...
prepare() {
    local n
    TROUPE=$2
    troupe_up
    stop_nodes
    head -c 32 /dev/urandom | base64 >"$BENCH/secrets.key"
    for n in 1 2 3; do
        printf '%s\n' '[secrets]' "key_file = '$BENCH/secrets.key'" '[actions]' "source = '$FORGE'" >>"$BENCH/node-$n/config.toml"
    done
    start_nodes
    "${@:3}"
    stop_nodes
    mv "$BENCH" "$HERE/$1"
}

add_teams() {
    TROUPE_TOKEN=$(cat "$BENCH"/node-*/data/admin-token) python3 "$ROOT/scripts/bench/teams/populate.py" \
        --node "$(node_url 1)" --forge "$FORGE" --people "$PEOPLE" --repos "$REPOS" --tokens "$BENCH"
}

# Arguments: NAME BINARY
restore() {
    cp -a "$HERE/$1" "$BENCH"
    sync --file-system "$BENCH"
    TROUPE=$2
    start_nodes
}

# Prints the processor time of all nodes together, in hundredths of a second.
processor_time() { cat "$BENCH"/node-*/pid | xargs -I PID cat /proc/PID/stat | awk '{ sum += $14 + $15 } END { print sum }'; }

# The next three functions print "REQUESTS SECONDS". The first argument of each is a file in $BENCH with a token.
submit_over_links() {
    TROUPE_TOKEN=$(<"$BENCH/$1") over_links submit --json "${@:2}" | jq -r '.stages[0] | "\(.accepted) \(.seconds)"'
}

submit_over_http() {
    TROUPE_ADDR=$(list "$(node_url 1)" "$(node_url 2)" "$(node_url 3)") TROUPE_TOKEN=$(<"$BENCH/$1") \
        "$TROUPE" bench submit --http --disk "$BENCH" --json "${@:2}" | jq -r '.stages[0] | "\(.accepted) \(.seconds)"'
}

# Arguments: TOKEN_FILE EXPECTED_RUNS
list_runs() {
    local n curl=(curl --silent --show-error --fail --fail-early --oauth2-bearer "$(<"$BENCH/$1")")
    [[ $("${curl[@]}" "$(node_url 1)/v1/runs?limit=50" | jq '.items | length') == "$2" ]] || die "$1 does not list $2 runs"
    for n in 1 2 3; do
        # The range makes curl repeat the request on one connection. It does not send the fragment.
        "${curl[@]}" --write-out '%{stderr}%{time_total}\n' "$(node_url "$n")/v1/runs?limit=50#[1-$LISTS]" >/dev/null
    done 2>&1 | awk '{ sum += $1 } END { print NR, sum }'
}

# Adds the line "CASE WHAT REQUESTS/S MICROSECONDS" to the figures. Arguments: CASE WHAT COMMAND...
measure() {
    local before result
    before=$(processor_time)
    result=$("${@:3}") || die "cannot measure $2 for the case $1"
    awk -v head="$1 $2" -v ticks=$(($(processor_time) - before)) '{ print head, $1 / $2, ticks * 10000 / $1 }' <<<"$result" |
        tee -a "$HERE/figures"
}

# Arguments: CASE
turn() {
    local state=teams binary=$TROUPE_BIN token=token
    case $1 in
        earlier) state=earlier binary=$EARLIER_BIN ;;
        empty) state=empty ;;
        person) token=person-token ;;
    esac
    restore "$state" "$binary"
    submit_over_links token --clients 256 --seconds 300 --max "$RUNS" >/dev/null
    measure "$1" list list_runs "$token" 50
    [[ $1 != person ]] || measure outsider list list_runs outsider-token 0
    measure "$1" http-64 submit_over_http "$token" --clients 64 --seconds "$LENGTH"
    measure "$1" links-1024 submit_over_links "$token" --clients 1024 --seconds "$LENGTH" --max 1000000
    stop_nodes
    rm -rf "$BENCH"
}

show() {
    printf '%-11s %-9s %9s %7s %7s %9s\n' requests case 'per s' ratio error 'CPU, us'
    awk '{ rate[$1, $2, ++turns[$1, $2]] = $3; sum[$1, $2] += $3; cost[$1, $2] += $4 }
        END { split("http-64 links-1024 list", kinds); split("earlier empty service person outsider", cases)
            for (k = 1; k in kinds; k++) for (c = 1; c in cases; c++) {
                at = cases[c] SUBSEP kinds[k]; base = "earlier" SUBSEP kinds[k]; n = turns[at]; squares = 0
                if (!n) continue
                for (i = 1; i <= n; i++) squares += (rate[at, i] - rate[base, i] - (sum[at] - sum[base]) / n) ^ 2
                error = n > 1 ? sqrt(squares / (n - 1) / n) / (sum[base] / n) : 1
                printf "%-11s %-9s %9.0f %7.3f %7.3f %9.0f\n", kinds[k], cases[c], sum[at] / n, sum[at] / sum[base], error, cost[at] / n
        } }' "$HERE/figures"
}

clean_up() {
    troupe_down
    end_pid "$FORGE_PID"
    rm -rf "$HERE"/{earlier,empty,teams}
}

main() {
    if [[ ${1:-} == -* || -z ${EARLIER_BIN:-} || -z ${TROUPE_BIN:-} ]]; then usage; return 2; fi
    local cases=(earlier empty service person) n i
    EARLIER_BIN=$(realpath "$EARLIER_BIN") TROUPE_BIN=$(realpath "$TROUPE_BIN")
    rm -rf "$HERE"
    mkdir -p "$HERE"
    python3 "$ROOT/scripts/bench/teams/forge.py" --port "${FORGE##*:}" --repos "$REPOS" &
    FORGE_PID=$!
    trap clean_up EXIT
    prepare earlier "$EARLIER_BIN"
    prepare empty "$TROUPE_BIN"
    prepare teams "$TROUPE_BIN" add_teams
    for ((n = 0; n < ${1:-4}; n++)); do
        # Rotate which case goes first: the disk is slower after another case has written to it.
        for i in "${!cases[@]}"; do turn "${cases[(n + i) % ${#cases[@]}]}"; done
    done
    show
}

main "$@"
