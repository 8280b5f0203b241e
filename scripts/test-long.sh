#!/usr/bin/env bash
# Runs the randomized tests with many seeds, where scripts/test.sh runs only a few: processes killed during
# writes, histories of the state machine and of the scheduler, simulated clusters, and planted bugs that the
# simulation must find. Then fuzzes the API. Prints how to reproduce a failure.
#
#     scripts/test-long.sh [KILLS] [SEEDS]      default 1000 and 1000
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

kills=${1:-1000}
seeds=${2:-1000}

echo "== $kills kills"
TROUPE_CRASH_KILLS=$kills cargo test -p crash killed:: -- --nocapture
echo "== alerts, until they fire"
TROUPE_ALERTS=firing scripts/test.sh -E 'package(chaos) and test(/^health::/)'
echo "== $((seeds * 10)) histories of the state machine"
TROUPE_SIM_SEEDS=$((seeds * 10)) cargo test -p domain simulation:: -- --nocapture
echo "== $((seeds * 10)) histories of the scheduler"
TROUPE_SIM_SEEDS=$((seeds * 10)) cargo test -p domain scheduling:: -- --nocapture --test-threads 1
echo "== $((seeds / 50 + 1)) rounds of inputs that multiply"
TROUPE_ROUNDS=$((seeds / 50 + 1)) cargo test -p memory
echo "== $seeds seeds"
cargo run -p simulation --release -- --seeds "$seeds"
echo "== planted bugs, each within 200 seeds"
cargo run -p simulation --release --features planted-bugs -- --bug all --seeds 200
echo "== generated requests to the API"
scripts/fuzz-api.sh
