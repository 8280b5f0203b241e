#!/usr/bin/env bash
# Runs the slow tests that .ci/run leaves out. Needs root, micromamba and Go.
#
#   scripts/test-long.sh              run all parts
#   scripts/test-long.sh PART...      run these parts
#   scripts/test-long.sh --list       print the parts
#
# A part that fails prints how to reproduce the failure. The other parts still run, and a summary follows.
#
# Environment:
#   TROUPE_ACTIONS_SOURCE   the server from which the part `actions-state` clones actions (default https://github.com)
#   TROUPE_KILLS   how many processes the part `kills` kills (default 1000)
#   TROUPE_SEEDS   how many seeds the randomized parts try; some try a multiple of it (default 1000)
#   TROUPE_TEST_MINUTES   how long the builds of the part `heavy-builds` go on (default 20)
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/.."
readonly PROGRAM=test-long KILLS=${TROUPE_KILLS:-1000} SEEDS=${TROUPE_SEEDS:-1000}
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh
# shellcheck source=scripts/lib/target.sh
source scripts/lib/target.sh

readonly PARTS=(
    "rest           the suites that .ci/run leaves out, and its simulations with more seeds"
    "alerts         the alert rules in Prometheus, until they fire"
    "hangs          parts that hang, each on a leader, a follower and a worker, with its alert; prints a table"
    "heavy-builds   20 minutes of builds that saturate processors and disk, without a false alarm"
    "slow           the tests that no suite has, because they repeat a shorter one or measure"
    "worker         what jobs do, on a worker"
    "agent          what jobs do, through the agent and an sshd"
    "systems        jobs under Wine, on arm64 and in QEMU; the agents of all systems"
    "clients        the command line for macOS, and for Windows under Wine"
    "kills          processes that are killed during writes"
    "state-machine  histories of the state machine, of workers and of pools"
    "scheduler      histories of the scheduler"
    "memory         inputs that multiply"
    "simulation     simulated clusters"
    "planted-bugs   bugs that the simulation must find, each within 200 seeds"
    "docker         jobs, services and builds on Docker 28, and their comparison with plain Docker"
    "podman         jobs, services and builds on Podman"
    "network        records and allow-lists with real tools, on this machine's Docker"
    "network-docker the same on Docker 28, with IPv6"
    "network-podman allow-lists on Podman, which cannot enforce them"
    "buildx         the kept layers of a real BuildKit; needs the image troupe/buildkit:local"
    "runner-image   the image of jobs"
    "setups         fresh and reused trees of large packages, workspaces and editable installs"
    "fresh          histories with real package managers, with all shortcuts and with none"
    "releases       the scenarios of the latest release, on its own data and on a new cluster"
    "actions-state  the files and repositories that the built-in checkout and cache leave, beside the published ones"
    "failure-kinds  100 pull requests with pytest, flaky tests, broken bases and real faults"
    "verdicts       histories of refs, statuses and approvals"
    "ledger         twenty simulated years of faults and restores"
    "soak           2,000 Docker jobs with cancels, restarts and SeaweedFS, in which only history may grow"
    "hosts          the package on three hosts"
    "release        a release from a tag in Gitea, and its installer on fresh hosts"
    "systemd        the package on an emulated machine with systemd, cgroup v2, and AppArmor or SELinux"
    "helm           the Helm chart"
    "aws            the provider for EC2"
    "gitea          pull requests in Gitea"
    "one-status     a Gitea that requires only the status of the whole commit"
    "company        the guide with a default Gitea, also behind a proxy"
    "leaks          the first guide from a second machine, with a capture of its traffic and planted secrets"
    "peers          from one node to three with Gitea, and then the death of each"
    "github         500 repositories on the mock of GitHub, whose calls must fit GitHub's description"
    "api-clients    gh, octokit, PyGithub and go-github at GITHUB_API_URL"
    "vault          identity tokens in Vault"
    "sign-in        sign-in through LemonLDAP::NG, with groups and mistakes"
    "counterparts   Keycloak, Apache, nginx, MinIO and Firefox, with their default settings"
    "traces         traces in the OpenTelemetry Collector's receiver"
    "teams          teams in Gitea and Chromium"
    "api            generated requests to the API"
)

# Uses the build of scripts/test.sh. `cargo test -p` would compile the libraries again, with fewer features.
run_without_time_limit() { cargo nextest run --workspace --profile long --no-capture -E "$1"; }

# The simulations check that every kind of event has occurred only if they get enough seeds.
run_the_rest() {
    local status=0
    scripts/test.sh --system || status=1
    scripts/test.sh --old-runs || status=1
    TROUPE_SIM_SEEDS=1000 scripts/test.sh --quick -E 'package(rules) and test(/^simulation::random_/)' || status=1
    TROUPE_SIM_SEEDS=400 scripts/test.sh --quick -E 'package(rules) and test(/^(scheduling|simulation::fleet)::/)' || status=1
    return "$status"
}

# Each test writes its row of the table, also if a check fails.
run_hangs() {
    local rows=${CARGO_TARGET_DIR:-target}/tmp/hangs status=0
    rm -rf "$rows"
    TROUPE_ALERTS=firing scripts/test.sh --ignore-default-filter -E 'package(chaos) and test(/^hangs::/)' || status=1
    echo '| fault | hits | named after | worked around after | alert | result | finding |'
    echo '|---|---|---|---|---|---|---|'
    cat "$rows"/*.md || status=1
    return "$status"
}

run_heavy_builds() {
    TROUPE_TEST_MINUTES=${TROUPE_TEST_MINUTES:-20} scripts/test.sh --ignore-default-filter --success-output final \
        -E 'package(chaos) and test(/^saturation::heavy_builds_/)'
}

run_on_worker() {
    TROUPE_TEST_WORKER=1 scripts/test.sh --ignore-default-filter -E 'package(node) and (
        test(/^(artifacts|bad_sources|caches|cli_artifacts|cli_logs|failures|failure_kinds|identity|pinned_actions|provenance|rebuilds|run_api)::/)
        or test(/^(secrets|shells|test_results|toolkit|trials|trust)::/)
        or test(/^docker_(no_snapshot|rebuilds|setup|shells|warm_ups)::/))'
}

# docs/internals/agent.md says why the other tests cannot apply.
run_through_agent() {
    TROUPE_TEST_AGENT=1 scripts/test.sh --ignore-default-filter -E '
        package(node) and (
            test(/^(artifacts|bad_sources|cli_artifacts|cli_logs|failures|identity|pinned_actions|provenance|rebuilds)::/)
            or test(/^(run_api|secrets|shells|test_results|tokens|toolkit|trials|trust)::/)
        ) and not test(/ccache_hits|command_line_prints_only_what_failed|address_leads_through_the_node/)
        or package(actors) and (
            test(/^(attempts|attempts_of_workflows|pausing|push|sides)::/)
            or test(/endless_output|timed_out_checkout|log_cannot_be_written|cache_of_the_home|attempt_with_withdrawn/)
        ) and not (
            test(/notifications|unavailable_image|image_user|image_changes|docker_actions|replaces_its_spool/)
            or test(/in_order_in_a_container|pause_of_a_container|adopts_the_container|removed_container|node_was_away/)
            or test(/of_a_dead_node|gets_no_permit|ends_without_a_leader|invalid_upload_or_download/)
        )'
}

# These engines have no route out. So the tests are built first, and that of the container image, which downloads
# packages, is left out. The runner image is copied from this machine's engine, because building it takes minutes.
run_on_engine() {
    local image=${CARGO_TARGET_DIR:-target}/runner-small.tar status=0
    local filter='test(/^docker_/) and not test(/^docker_package::container_image/)'
    # Podman's defaults are not those of GitHub's Docker.
    [[ $1 == docker ]] || filter+=' and not test(/^docker_reference::/)'
    scripts/test.sh --no-tests=pass -E 'none()' && docker save --output "$image" troupe/runner-small:local || return
    # shellcheck disable=SC2016 # The inner shell expands its arguments.
    scripts/dev/with-engine.sh "$1" sh -c 'docker load --quiet --input "$0" && exec "$@"' "$image" \
        cargo nextest run --offline --workspace --profile ci -E "$filter" || status=$?
    rm -f "$image"
    return "$status"
}

compare_with_fresh_jobs() {
    scripts/test.sh --no-tests=pass -E 'none()' &&
        scripts/dev/test-fresh/run.py "${CARGO_TARGET_DIR:-target}/debug/troupe" "0-$((SEEDS * 3 / 10 - 1))"
}

compare_releases() {
    scripts/test.sh --no-tests=pass -E 'none()' &&
        scripts/dev/compare-releases/compare.py "${CARGO_TARGET_DIR:-target}/debug/troupe"
}

compare_with_published_actions() {
    local target=${CARGO_TARGET_DIR:-target} action
    local actions=$target/tmp/published-actions
    rm -rf "$actions"
    for action in checkout@v7.0.1 cache@v5.0.5; do
        git -c advice.detachedHead=false clone --quiet --depth 1 --branch "${action#*@}" \
            "${TROUPE_ACTIONS_SOURCE:-https://github.com}/actions/${action%@*}" "$actions/${action%@*}" || return
    done
    scripts/test.sh --no-tests=pass -E 'none()' && scripts/base-image.sh runner-small &&
        scripts/dev/compare-state/compare.py "$target/debug/troupe" "$actions/checkout" "$actions/cache"
}

# Arguments: ENGINE
test_network() {
    scripts/test.sh --no-tests=pass -E 'none()' &&
        scripts/dev/test-network/run.py "${CARGO_TARGET_DIR:-target}/debug/troupe" --engine "$1"
}

# A subshell, so that a failed installation ends only this part.
replay_pull_requests() (
    install_python_packages pytest scripts/bench/again/pytest-requirements.txt &&
        scripts/test.sh --no-tests=pass -E 'none()' &&
        "$VENV/bin/python" scripts/bench/again/failure_kinds.py "${CARGO_TARGET_DIR:-target}/debug/troupe"
)

# scripts/test.sh builds the binary and the image, and starts Docker.
run_soak() {
    local target=${CARGO_TARGET_DIR:-target}
    scripts/test.sh --no-tests=pass -E 'none()' && scripts/bench/soak.sh "$target/debug/troupe" 2000 --out "$target/soak"
}

run_part() {
    case $1 in
    rest) run_the_rest ;;
    alerts) TROUPE_ALERTS=firing scripts/test.sh --ignore-default-filter -E 'package(chaos) and test(/^health::/)' ;;
    slow) scripts/test.sh --ignore-default-filter -E 'not default() and not (package(chaos) and test(/^hangs::/))' ;;
    hangs) run_hangs ;;
    heavy-builds) run_heavy_builds ;;
    worker) run_on_worker ;;
    fresh) compare_with_fresh_jobs ;;
    releases) compare_releases ;;
    actions-state) compare_with_published_actions ;;
    verdicts) TROUPE_SIM_SEEDS=300 cargo nextest run --workspace --profile long -E 'package(verdict)' ;;
    ledger) TROUPE_LEDGER_SEEDS=10 cargo nextest run --workspace --profile long -E 'package(ledger)' ;;
    failure-kinds) replay_pull_requests ;;
    soak) run_soak ;;
    agent) run_through_agent ;;
    kills) TROUPE_CRASH_KILLS=$KILLS run_without_time_limit 'package(crash) and test(/^killed::/)' ;;
    state-machine) TROUPE_SIM_SEEDS=$((SEEDS * 10)) cargo test --profile many-seeds -p rules simulation:: -- --nocapture ;;
    scheduler) TROUPE_SIM_SEEDS=$((SEEDS * 10)) cargo test --profile many-seeds -p rules scheduling:: -- --nocapture --test-threads 1 ;;
    memory) TROUPE_ROUNDS=$((SEEDS / 50 + 1)) run_without_time_limit 'package(memory)' ;;
    simulation) cargo run -p simulation --profile dist -- --seeds "$SEEDS" ;;
    planted-bugs) cargo run -p simulation --profile dist --features planted-bugs -- --bug all --seeds 200 ;;
    docker | podman) run_on_engine "$1" ;;
    network) test_network local ;;
    network-docker | network-podman) test_network "${1#network-}" ;;
    runner-image) scripts/dev/test-runner-image.sh all ;;
    systemd) scripts/dev/test-systemd.sh apparmor selinux ;;
    hosts | release | helm | gitea | one-status | github | vault | teams | setups | systems | clients) "scripts/dev/test-$1.sh" ;;
    company) scripts/dev/test-company.sh lan && scripts/dev/test-company.sh proxy ;;
    leaks | peers) "scripts/dev/test-$1.sh" ;;
    api-clients) run_without_time_limit 'package(node) and test(/^api_clients::/)' ;;
    sign-in | counterparts | traces) "scripts/dev/test-$1.sh" ;;
    buildx) scripts/dev/test-buildx.sh ;;
    aws) scripts/dev/test-aws-provider.sh ;;
    api) scripts/dev/fuzz-api.sh ;;
    *) die "cannot run the part $1: it has no command" ;;
    esac
}

main() {
    local names=("${PARTS[@]%% *}") part start result failed=()
    if [[ ${1:-} == --list ]]; then
        printf '%s\n' "${PARTS[@]}"
        return
    fi
    for part in "$@"; do
        [[ " ${names[*]} " == *" $part "* ]] || die "cannot find a part named '$part'" "to do: scripts/test-long.sh --list"
    done
    [[ $# -gt 0 ]] || set -- "${names[@]}"
    find_rust
    for part in "$@"; do
        say "--- $part"
        start=$SECONDS result=passed
        # Each part is one command, so its status is the part's.
        run_part "$part" || { result=FAILED && failed+=("$part"); }
        TIMES+=("$(printf '%-14s %s %5d s' "$part" "$result" $((SECONDS - start)))")
    done
    print_times
    [[ ${#failed[@]} -eq 0 ]] || die "some parts failed" "to do: scripts/test-long.sh ${failed[*]}"
}

main "$@"
