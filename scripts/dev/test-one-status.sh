#!/usr/bin/env bash
# Tests a real Gitea that requires only the status `troupe`. A change of the README merges. A failing pull request
# cannot, also after a deletion, a label or a lost webhook. Gitea and the node share a network namespace that has only
# loopback. Needs root and micromamba.
#
#   scripts/dev/test-one-status.sh
#
# Environment:
#   TROUPE_BIN           the binary to test (default: build it)
#   TROUPE_BUILD_CACHE   where Gitea is installed (default: troupe in XDG_CACHE_HOME, or in ~/.cache)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=test-one-status
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"
# shellcheck source=scripts/lib/gitea-repository.sh
source "$ROOT/scripts/lib/gitea-repository.sh"

FAILING_COMMITS=()

create_main() {
    git init --quiet --initial-branch main app
    mkdir -p app/.github/workflows app/src
    cat >app/.github/workflows/test.yml <<'END'
name: Test
on: { pull_request: { types: [opened, synchronize, labeled], paths: ['src/**'] } }
jobs:
  test:
    if: github.event.action != 'labeled'
    runs-on: self-hosted
    steps: [uses: actions/checkout@v4, run: grep good src/code]
END
    # These two always succeed, so every failing commit has green runs too.
    local jobs="jobs: { pass: { runs-on: self-hosted, steps: [run: 'true'] } }"
    printf '%s\n' 'name: Lint' 'on: push' "$jobs" >app/.github/workflows/lint.yml
    printf '%s\n' 'name: Preview' 'on: { pull_request: { types: [labeled] } }' "$jobs" >app/.github/workflows/preview.yml
    echo good >app/src/code
    push main
    wait_for "a green main" has_status troupe success
    api POST repos/team/app/branch_protections \
        '{"rule_name": "main", "enable_status_check": true, "status_check_contexts": ["troupe"]}' >/dev/null
    LABEL=$(api POST repos/team/app/labels '{"name": "preview", "color": "#00aabb"}' | jq .id)
}

# Changes one file on a new branch, and sets PULL to its pull request's number. Arguments: BRANCH FILE TEXT
open_pull_request() {
    git -C app checkout --quiet -b "$1" main
    echo "$3" >"app/$2"
    push "$1"
    wait_for "the run of the push" has_status 'troupe / Lint / pass' success
    PULL=$(api POST repos/team/app/pulls "{\"title\": \"Change $2\", \"head\": \"$1\", \"base\": \"main\"}" | jq .number)
}

add_label() {
    api POST "repos/team/app/issues/$PULL/labels" "{\"labels\": [$LABEL]}" >/dev/null
    wait_for "the run of the label" has_status 'troupe / Preview / pass (pull_request)' success
}

# Gitea sends no webhook for any other event. Arguments: JSON-LIST
set_webhook_events() {
    api PATCH "repos/team/app/hooks/$(cat hook-id)" "{\"events\": $1}" >/dev/null
}

# Arguments: STATE WHEN
expect_refusal() {
    wait_for "the status $1 $2" has_status troupe "$1"
    # Gitea gives another reason while it still looks for conflicts.
    wait_for "Gitea to refuse the merge $2" is_merge_refused "$PULL"
    FAILING_COMMITS+=("$(git -C app rev-parse HEAD)")
    say "a failing pull request cannot be merged $2"
}

failed_run() {
    "$TROUPE_BIN" runs --json | jq --exit-status --raw-output '[.items[] | select(.outcome == "failed")][0].id'
}

check_deletion_and_label() {
    open_pull_request broken src/code bad
    expect_refusal failure "after its test"
    wait_for "the end of the run" failed_run
    "$TROUPE_BIN" run delete "$(failed_run)" >/dev/null
    expect_refusal failure "after its run is deleted"
    add_label
    expect_refusal failure "after a label"
}

check_lost_webhook() {
    set_webhook_events '["push", "pull_request_label"]'
    open_pull_request lost src/code worse
    expect_refusal pending "after its webhook is lost"
    add_label
    expect_refusal pending "after a lost webhook and a label"
    set_webhook_events '["push", "pull_request"]'
    echo more >app/NOTES
    push lost
    expect_refusal failure "after a lost webhook and a push outside the test's paths"
}

# Arguments: WHAT
expect_merge() {
    wait_for "a green status for $1" has_status troupe success
    wait_for "the merge of $1" merge "$PULL"
    say "$1 merges"
}

# Gitea keeps every status that it got, so this also finds one that was green only for a moment.
check_never_green() {
    local commit
    for commit in "${FAILING_COMMITS[@]}"; do
        api GET "repos/team/app/statuses/$commit?limit=50" >statuses
        jq --exit-status 'length < 50 and (map(select(.context == "troupe")) | length > 0 and all(.status != "success"))' \
            statuses >/dev/null || die "cannot show that the failing commit $commit was never green" "$(cat statuses)"
    done
    say "no failing commit was ever green"
}

check() {
    start_gitea
    create_repository
    start_node
    create_main
    check_deletion_and_label
    check_lost_webhook
    echo 'good again' >app/src/code
    push lost
    expect_merge "a pull request that is fixed"
    open_pull_request readme README.md 'How to build'
    expect_merge "a change of the README"
    check_never_green
}

if is_in_namespace "$@"; then check; else run_in_namespace "$ROOT/scripts/dev/test-one-status.sh"; fi
