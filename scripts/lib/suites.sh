# shellcheck shell=bash
# Divides the tests into the suites of docs/internals/tests.md, as filters for nextest.
#
# Source this; do not run it. The working directory must be the root of the repository.

# These tests need Docker, root, an earlier release's binary, or real timers.
readonly SYSTEM_TESTS='(
    package(chaos) and binary(main)
    or binary(/^docker_/)
    or binary(main) and test(/^docker/) and not test(/^docker_stub::/)
    or package(actors) and test(/::docker\w*::/)
    or package(node) and test(/^agent_(hosts|jobs)::/)
)'

# These tests compile with Go, Cargo or sccache, which takes long to install and to run.
readonly COMPILER_TESTS='package(node) and test(/^(compiler_caches::(go_|cargo_|step_that_turns)|toolkit::sccache)/)'

# These tests take seconds each, or need a program that `scripts/test.sh` alone does not install. Most tests of `node`
# play a story on a whole node, so this names the modules that are quick.
readonly SLOWER_TESTS='(
    package(node) and not (
        test(/^(api|artifacts|bad_ingress|caches|config|events|hooks|manual|members|openapi|secrets|settings|unit)::/)
        or test(/^(cli|cli_addresses|cli_artifacts|cli_durations|cli_logs|cli_run|doors|own_workflows|slots)::/)
        or test(/^(interfaces|request_log|web|web_admin|web_log|web_settings)::/)
    )
    or package(job-init) and test(/^rust_macros::/)
    or package(bench) or package(ledger) or package(verdict) or package(memory)
    or package(rules) and test(/^scheduling::history_on_5000_nodes/)
    or package(simulation) and test(=a_seed_is_one_history)
    or package(actors) and test(/::javascript_action_of_another_repository/)
    or package(replication) and test(/^buckets::(s3|azure)_/)
    or package(git) and test(/^checkouts::(ssh_|large_files_are_fetched_with)/)
    or package(containers) and test(/::job_reaches_other_servers/)
)'

# What a newcomer sees working with real processes and containers. They need only the image of busybox.
readonly FIRST_REAL_TESTS='(
    package(chaos) and test(=failover::build_on_the_leader_survives_the_death_of_the_leader)
    or package(chaos) and test(=absence::build_outlives_its_only_peer_and_a_deployment_is_not_repeated)
    or package(node) and test(=docker_setup::second_push_skips_the_set_up_and_sees_the_same)
    or package(node) and test(=docker_shells::shell_in_a_warm_container_has_the_variables_of_its_job)
)'

readonly GOLDEN_DATA='package(chaos) and binary(main) and test(/^(golden|migration)::/)'

# One short story for each way in which an effect could happen twice, or a job could be stopped for nothing.
readonly EFFECT_STORIES='package(chaos) and binary(main) and test(/^once::/) and not test(/^once::(check_finds|random)_/)'

# These tests are costly, and repeat what another one shows, or check that a simulation notices planted bugs.
readonly COSTLY_REPEATS='(
    package(chaos) and test(/^(golden::every_node_|migration::exported_settings_)/)
    or package(verdict) and test(/^(changes::)?each_rule_/)
    or package(ledger) and test(/^ledger_notices_/)
)'

# The tests of the API and the pages. Those that are left out read the state directly, or count connections.
readonly READERS_OF_RUNS='package(node) and (
    test(/^(api|artifacts|deletion|failures|grants|migrate|openapi_answers|provenance|run_api)::/)
    or test(/^(run_origins|test_results|told_people|usage|web|web_log)::/)
    or test(/^(branch_verdicts|commit_verdict|network_records|run_attempts|search|web_deployments|web_repo|web_run)::/)
) and not (
    test(/connections_over_|slow_senders_|shown_without_its_manifest|log_and_artifact_are_deleted/)
    or test(/file_is_found_after_its_run|statements_survive_a_merge/)
)'

# Prints a filter for the tests in the table of promises.
promise_tests() {
    # shellcheck disable=SC2016 # The backticks are Markdown.
    sed -n '/^## Promises/,/^## /s/^|.*| `\(.*\)` | `\(.*\)` |$/package(\1) and test(=\2)/p' docs/internals/tests.md |
        paste -s -d '|'
}

# Prints the filter of a suite, or fails if there is no such suite.
suite_filter() {
    local quick="not ($SYSTEM_TESTS or $SLOWER_TESTS)" in_ci
    in_ci="(not ($SYSTEM_TESTS or $COMPILER_TESTS) or $GOLDEN_DATA or $EFFECT_STORIES) and not $COSTLY_REPEATS or $(promise_tests)"
    case $1 in
    quick) echo "$quick" ;;
    standard) echo "$quick or $FIRST_REAL_TESTS" ;;
    ci) echo "($in_ci) and not ($quick or $FIRST_REAL_TESTS)" ;;
    system) echo "not ($in_ci)" ;;
    old-runs) echo "$READERS_OF_RUNS" ;;
    *) return 1 ;;
    esac
}
