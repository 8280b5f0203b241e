#!/usr/bin/env bash
# Compares the speed of durable submits in this build and in an earlier commit, measured alternately.
#
#   scripts/bench/beside.sh COMMIT [TURNS]      (default 4)
#
# Each build runs three processes on loopback and is measured by its own scripts. Run nothing else meanwhile.
# Prints the mean rates, their ratio with its standard error, and the processor time that the three nodes need
# to submit a run and cancel it again. That time depends less on other load of the machine.
#
# Environment:
#   TROUPE_BIN     an optimized troupe of this repository, with its troupe-bench beside it; without it, the script
#                  builds both
#   EARLIER_BIN    the same for COMMIT. Up to release 0.6, troupe itself has the benchmarks
#   BENCH_SECONDS  duration of each stage (default 5)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=bench-beside
cd "$ROOT"
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh

readonly LENGTH=${BENCH_SECONDS:-5} HERE=$ROOT/target/beside
PORT=17000 BENCH=$HERE/run
# shellcheck source=scripts/lib/bench.sh
source scripts/lib/bench.sh

# Builds the optimized binaries of the source folder SOURCE and copies them to the folder TO. Arguments: SOURCE TO
build() {
    local packages=(-p node) programs=(troupe)
    if [[ -d $1/tests/bench ]]; then packages+=(-p bench) programs+=(troupe-bench); fi
    # These are the settings of the profile `dist`, which earlier commits lack.
    (cd "$1" && CARGO_PROFILE_RELEASE_OPT_LEVEL=3 CARGO_PROFILE_RELEASE_CODEGEN_UNITS=16 CARGO_PROFILE_RELEASE_LTO=thin \
        cargo build --release --locked "${packages[@]}" --target-dir "$HERE/target")
    rm -rf "$2"
    mkdir -p "$2"
    cp "${programs[@]/#/$HERE/target/release/}" "$2"
}

# Measures one build with the scripts of that build. Arguments: NAME SOURCE BINARY
turn() {
    # shellcheck source=scripts/lib/bench.sh
    source "$2/scripts/lib/bench.sh"
    TROUPE=$3 TROUPE_BENCH_BIN=$(dirname "$3")/troupe-bench
    stage "$1" links 64 over_links submit
    stage "$1" links 1024 over_links submit
    stage "$1" http 64 over_http
}

# Prints the processor time of all nodes together, in hundredths of a second.
processor_time() { cat "$BENCH"/node-*/pid | xargs -I PID cat /proc/PID/stat | awk '{ sum += $14 + $15 } END { print sum }'; }

# Runs a stage on a new cluster and adds the line "NAME WHAT CLIENTS SUBMITS/S MICROSECONDS" to the figures.
# Arguments: NAME WHAT CLIENTS COMMAND...
stage() {
    local name=$1 what=$2 clients=$3 before after
    shift 3
    troupe_up
    before=$(processor_time)
    "$@" --clients "$clients" --seconds "$LENGTH" --max 1000000 --json >"$BENCH/out" 2>"$BENCH/words"
    after=$(processor_time)
    jq -r --arg head "$name $what $clients" --argjson ticks $((after - before)) --argjson seconds "$LENGTH" \
        '.stages[0].submits_per_second as $rate | "\($head) \($rate) \($ticks * 10000 / ($rate * $seconds))"' "$BENCH/out" | tee -a "$HERE/figures"
    troupe_down
}

show() {
    printf '%-14s %12s %12s %7s %7s %14s %14s\n' submits 'earlier, /s' 'now, /s' ratio error 'earlier, us' 'now, us'
    awk '{ at = $2 " " $3; seen[at]; n[$1, at]++; rate[$1, at] += $4; one[$1, at, n[$1, at]] = $4; cost[$1, at] += $5 }
        END { for (at in seen) {
            then = rate["earlier", at] / n["earlier", at]; now = rate["now", at] / n["now", at]
            turns = n["now", at]; squares = 0
            for (i = 1; i <= turns; i++) squares += (one["now", at, i] - one["earlier", at, i] - (now - then)) ^ 2
            error = turns > 1 ? sqrt(squares / (turns - 1) / turns) / then : 1
            printf "%-14s %12.0f %12.0f %7.3f %7.3f %14.0f %14.0f\n", at, then, now, now / then, error,
                cost["earlier", at] / n["earlier", at], cost["now", at] / n["now", at]
        } }' "$HERE/figures" | sort
}

main() {
    case ${1:-} in '' | -*) usage; return 0 ;; esac
    local commit now=${TROUPE_BIN:-} earlier=${EARLIER_BIN:-} source=$HERE/source n
    commit=$(git rev-parse --verify "$1^{commit}")
    rm -rf "$source"
    mkdir -p "$source"
    git archive "$commit" | tar -x -m -C "$source"
    [[ -n $now && -n $earlier ]] || find_rust
    if [[ -z $earlier ]]; then build "$source" "$HERE/earlier"; earlier=$HERE/earlier/troupe; fi
    if [[ -z $now ]]; then build "$ROOT" "$HERE/now"; now=$HERE/now/troupe; fi
    now=$(realpath "$now") earlier=$(realpath "$earlier")
    : >"$HERE/figures"
    rm -rf "$BENCH"
    trap troupe_down EXIT
    for ((n = 0; n < ${2:-4}; n++)); do
        # Alternate which build goes first: the disk is slower after the other build has written to it.
        if ((n % 2)); then turn now "$ROOT" "$now"; fi
        turn earlier "$source" "$earlier"
        if ((n % 2 == 0)); then turn now "$ROOT" "$now"; fi
    done
    show
}

main "$@"
