#!/usr/bin/env bash
# Measures what a step costs through the agent, beside a container, and what checkouts on a fixed host send.
#
#   scripts/bench/agent.sh
#
# The host is an sshd of this machine, in a network namespace that has only loopback. The repository has Troupe's own files.
# Needs root and Docker.
#
# Environment:
#   TROUPE_BIN   the binary to measure (default: build it without optimization)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=bench-agent HERE=. JOB_IMAGE=troupe/runner-small:local STEPS=100 TURNS=5
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"
# shellcheck source=scripts/lib/namespace.sh
source "$ROOT/scripts/lib/namespace.sh"
# shellcheck source=scripts/dev/test-systems/cluster.sh
source "$ROOT/scripts/dev/test-systems/cluster.sh"

# Runs a job that repeats one step. Its log goes to the file `output`. Arguments: LABEL COUNT STEP
run_job() {
    jq -n --arg on "$1" --argjson count "$2" --argjson step "$3" \
        '{on: "workflow_dispatch", jobs: {job: {"runs-on": $on, steps: [range($count) | $step]}}}' >bench.yml
    run_workflow bench.yml >output 2>&1
}

measure() {
    local label turn
    for ((turn = 0; turn < TURNS; turn++)); do
        for label in ubuntu-latest host; do
            run_job "$label" $((STEPS + 1)) '{"run": "true", "shell": "sh"}'
            sed -n 's/.*started at //p' output | date -f - +%s%3N | jq -s "(last - first) / $STEPS" >>"$label.times"
        done
    done
    for label in ubuntu-latest host; do say "milliseconds for a step on $label: $(sort -n "$label.times" | xargs)"; done

    git -C "$ROOT" archive HEAD | tar -x -C repo --exclude .github
    for turn in first second third; do
        echo "$turn" >>repo/README.md
        run_job host 1 '{"uses": "actions/checkout@v4"}'
        say "$turn checkout: $(grep -oE '^Sent .*|succeeded after .*' output | xargs)"
    done
}

if is_in_namespace "$@"; then
    start_cluster "$PWD"
    mkdir -p /run/sshd
    /usr/sbin/sshd -f /dev/null -h "$PWD/key" -o "AuthorizedKeysFile=$PWD/key.pub" -o StrictModes=no -o "PidFile=$PWD/sshd" \
        -o "SetEnv=HOME=$PWD"
    wait_for sshd test -s sshd
    add_machine host ssh root@127.0.0.1 --key "$PWD/key" --directory "$PWD/agent"
    measure
else
    "$ROOT/scripts/dev/docker-up.sh"
    "$ROOT/scripts/base-image.sh" runner-small
    run_isolated "$ROOT/scripts/bench/agent.sh"
fi
