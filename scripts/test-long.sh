#!/usr/bin/env bash
# Runs the slow tests that scripts/test.sh leaves out, and the randomized tests with many seeds: processes killed
# during writes, histories of the state machine and of the scheduler, simulated clusters, and planted bugs that the
# simulation must find. Then runs jobs, services and builds on Docker 28 and Podman, tests pull requests and
# teams with Gitea, and fuzzes the API. Needs root and micromamba. Prints how to reproduce a failure.
#
#     scripts/test-long.sh [KILLS] [SEEDS]      default 1000 and 1000
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

kills=${1:-1000}
seeds=${2:-1000}

# Uses the build of scripts/test.sh. `cargo test -p` would compile the libraries again, with fewer features.
repeat() { CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0} cargo nextest run --workspace --exclude domain --profile long --no-capture -E "$1"; }

echo "== alerts, until they fire"
TROUPE_ALERTS=firing scripts/test.sh --ignore-default-filter -E 'package(chaos) and test(/^health::/)'
echo "== the tests that scripts/test.sh leaves out"
scripts/test.sh --ignore-default-filter -E 'not default()'
echo "== what jobs do, on a worker"
TROUPE_TEST_WORKER=1 scripts/test.sh --ignore-default-filter -E 'package(node) and (
    test(/^(artifacts|bad_sources|caches|cli_artifacts|cli_logs|failures|identity|pinned_actions|provenance|rebuilds)::/)
    or test(/^(secrets|shells|test_results|toolkit|trials|trust|docker_rebuilds|docker_setup|docker_shells|docker_trust)::/))'
echo "== $kills kills"
TROUPE_CRASH_KILLS=$kills repeat 'package(crash) and test(/^killed::/)'
echo "== $((seeds * 10)) histories of the state machine"
TROUPE_SIM_SEEDS=$((seeds * 10)) cargo test -p domain simulation:: -- --nocapture
echo "== $((seeds * 10)) histories of the scheduler"
TROUPE_SIM_SEEDS=$((seeds * 10)) cargo test -p domain scheduling:: -- --nocapture --test-threads 1
echo "== $((seeds / 50 + 1)) rounds of inputs that multiply"
TROUPE_ROUNDS=$((seeds / 50 + 1)) repeat 'package(memory)'
echo "== $seeds seeds"
cargo run -p simulation --release -- --seeds "$seeds"
echo "== planted bugs, each within 200 seeds"
cargo run -p simulation --release --features planted-bugs -- --bug all --seeds 200
# The test of the container image downloads packages, and these engines have no route out.
for engine in docker podman; do
    echo "== containers on $engine"
    CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0} scripts/dev/with-engine.sh "$engine" \
        cargo nextest run --offline --workspace --exclude domain --profile ci \
        -E 'test(/^docker_/) and not test(/^docker_package::container_image/)'
done
echo "== the runner image"
scripts/dev/test-runner-image.sh all
echo "== the package on three hosts"
scripts/dev/test-hosts.sh
echo "== the package under systemd, with cgroup v2"
scripts/dev/test-systemd.sh
echo "== the Helm chart"
scripts/dev/test-helm.sh
echo "== the provider for EC2"
scripts/dev/test-aws-provider.sh
echo "== pull requests in Gitea"
scripts/dev/test-gitea.sh
echo "== identity tokens in Vault"
scripts/dev/test-vault.sh
echo "== teams in Gitea and Chromium"
scripts/dev/test-teams.sh
echo "== generated requests to the API"
scripts/dev/fuzz-api.sh
