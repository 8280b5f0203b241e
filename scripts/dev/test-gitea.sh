#!/usr/bin/env bash
# Tests pull requests with a real Gitea from conda-forge: one that breaks only when it is merged is red, and a single
# job can be required. Gitea and the node share a network namespace that has only loopback. Needs root and micromamba.
#
#   scripts/dev/test-gitea.sh
#
# Environment:
#   TROUPE_BIN           the binary to test (default: build it)
#   TROUPE_BUILD_CACHE   where Gitea is installed (default: troupe in XDG_CACHE_HOME, or in ~/.cache)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=test-gitea
readonly REQUIRED='troupe / CI / test (pull_request)'
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"
# shellcheck source=scripts/lib/gitea-repository.sh
source "$ROOT/scripts/lib/gitea-repository.sh"

# Whether this many runs of the copy have succeeded, and the required status is red. Arguments: COUNT
has_previews() {
    "$TROUPE_BIN" runs --json |
        jq --exit-status --argjson count "$1" '[.items[] | select((.path | endswith("preview.yml")) and .outcome == "succeeded")] | length == $count' &&
        has_status "$REQUIRED" failure
}

# Arguments: COUNT WHAT
still_refuses_merge() {
    wait_for "a green run after $2" has_previews "$1"
    is_merge_refused 1 || die "the pull request could be merged after $2"
}

check_other_runs() {
    local label run remote="http://$LOGIN@${FORGE#http://}/team/app.git"
    label=$(api POST repos/team/app/labels '{"name": "preview", "color": "#00aabb"}' | jq .id)
    api POST repos/team/app/issues/1/labels "{\"labels\": [$label]}" >/dev/null
    still_refuses_merge 1 "a label"
    run=$("$TROUPE_BIN" runs --json | jq -r 'first(.items[] | select(.path | endswith("preview.yml"))).id')
    "$TROUPE_BIN" run rerun "$run" >/dev/null
    still_refuses_merge 2 "a rerun of something else"
    git -C app push --quiet "$remote" HEAD:refs/tags/v1
    still_refuses_merge 3 "a tag"
    git -C app push --quiet "$remote" HEAD:refs/heads/other
    # A repository's statuses are sent in order, so those of the earlier runs have arrived by now.
    wait_for "the status of the push" has_status 'troupe / CI / test' success
    still_refuses_merge 4 "a new branch"
    say "a label, a rerun of something else, a tag and a new branch do not make it mergeable"
}

check() {
    start_gitea
    create_repository
    start_node
    git init --quiet --initial-branch main app
    mkdir -p app/.github/workflows app/tests
    printf '%s\n' 'name: CI' 'on: pull_request' 'jobs:' \
        "  test: {runs-on: self-hosted, steps: [{uses: actions/checkout@v4}, {run: 'for test in tests/*; do sh \$test; done'}]}" \
        "  style: {runs-on: self-hosted, steps: [{run: exit 1}]}" >app/.github/workflows/ci.yml
    # A copy that has kept the names of the workflow and of the required job, and always succeeds.
    printf '%s\n' 'name: CI' 'on: {pull_request: {types: [labeled]}, push: {branches: [other], tags: ["*"]}}' 'jobs:' \
        "  test: {runs-on: self-hosted, steps: [{run: 'true'}]}" >app/.github/workflows/preview.yml
    touch app/old app/tests/none
    push main
    git -C app mv old new
    push main
    api POST repos/team/app/branch_protections \
        "$(jq -n --arg name "$REQUIRED" '{rule_name: "main", enable_status_check: true, status_check_contexts: [$name]}')" >/dev/null

    git -C app checkout --quiet HEAD^
    echo 'test -f old' >app/tests/file
    (cd app && sh tests/file)
    push topic
    api POST repos/team/app/pulls '{"title": "Test the file", "head": "topic", "base": "main"}' >/dev/null
    wait_for "a red status" has_status "$REQUIRED" failure
    wait_for "Gitea to refuse the merge" is_merge_refused 1
    say "a pull request that passes alone and breaks when merged is red, and cannot be merged"

    check_other_runs

    echo 'test -f new' >app/tests/file
    push topic
    wait_for "a green status" has_status "$REQUIRED" success
    wait_for "a red run" has_status 'troupe / CI (pull_request)' failure
    wait_for "the merge" merge 1
    say "it can be merged when the required job is green, although another job is red"
}

if is_in_namespace "$@"; then check; else run_in_namespace "$ROOT/scripts/dev/test-gitea.sh"; fi
