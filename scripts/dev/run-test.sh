#!/usr/bin/env bash
# Runs one test for nextest (.config/nextest.toml), without the caller's settings for Troupe.
#
# Environment:
#   TROUPE_TEST_TIMES   file to which a line is added: the processor seconds of the test and of the processes that it
#                       has waited for, in user mode and in the kernel; its binary; and its name

# A developer's own TROUPE_ADDR or TROUPE_NODE__NAME must not reach the commands and nodes that a test starts.
for name in "${!TROUPE_@}"; do
    case ${name#TROUPE_} in
    # These steer the tests. Begin the name of a new one with TROUPE_TEST_.
    TEST_* | SIM_* | CRASH_* | DAY_* | DEBIAN_* | DOCKER_[!_]* | SEED | LEDGER_SEEDS | ROUNDS | REPOS) ;;
    BIN | BUILD_CACHE | CORPORA | GOLDEN | BASELINE | FREEZE | ALERTS | GITHUB_CALLS | WAIT_SECONDS) ;;
    *) unset "$name" ;;
    esac
done

[[ -n ${TROUPE_TEST_TIMES:-} ]] || exec "$@"

# nextest signals the whole process group. The shell must outlive the test, or nextest would not wait for it.
trap : HUP INT TERM
TIMEFORMAT="%U %S $NEXTEST_BINARY_ID $NEXTEST_TEST_NAME"
{ time "$@" 2>&3 3>&-; } 3>&2 2>>"$TROUPE_TEST_TIMES"
status=$?

# If a signal has killed the test, the shell dies of it too, so that nextest names it.
if ((status > 128)); then
    trap - HUP INT TERM
    kill -n $((status - 128)) $$
fi
exit "$status"
