#!/usr/bin/env bash
# Follows the guides from one node to three, with a real Gitea and no load balancer. Then kills each peer in turn, while
# somebody pushes, signs in and uses the command line. Prints how long each push waits for its first status. Needs root
# and micromamba.
#
#   scripts/dev/test-peers.sh
#
# Environment:
#   TROUPE_BIN           the binary to test (default: build it)
#   TROUPE_BUILD_CACHE   where Gitea is installed (default: troupe in XDG_CACHE_HOME, or in ~/.cache)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=test-peers PEERS=(1 2 3)
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"
# shellcheck source=scripts/lib/gitea.sh
source "$ROOT/scripts/lib/gitea.sh"

PROCESSES=()
PUSHES=0

troupe() { "$TROUPE_BIN" "$@"; }
url() { echo "http://127.0.0.1$1:7070"; }

# Only the first machine's login is the administrator's. Arguments: PEER SUBCOMMAND [TOKEN]
start_peer() {
    local config=$PWD/config$1
    XDG_CONFIG_HOME=$config TROUPE_RUNNER__EXECUTOR=fake \
        "$TROUPE_BIN" "${@:2}" --name "n$1" --dir "n$1" --advertise "127.0.0.1$1" --foreground >>"n$1.log" 2>&1 &
    PROCESSES[$1]=$!
    wait_for "n$1" curl --silent --fail "$(url "$1")/readyz"
}

restart_peer() {
    TROUPE_RUNNER__EXECUTOR=fake "$TROUPE_BIN" node --config "n$1/troupe.toml" >>"n$1.log" 2>&1 &
    PROCESSES[$1]=$!
}

survives_a_loss() { troupe health | grep -F 'well; 1 more voter may fail' | grep -vF unwell; }
has_status() { api GET "repos/acme/web/commits/$(git -C web rev-parse HEAD)/statuses" | jq -e 'length > 0'; }
has_runs() { troupe runs --json | jq -c '[.items[].outcome]' | tee /dev/stderr | jq -e --argjson count "$1" 'length == $count and all(. == "succeeded")'; }

push() {
    git -C web add --all
    git -C web -c user.name=test -c user.email=test@example.com commit --quiet --allow-empty --message Change
    git -C web push --quiet "http://$LOGIN@${FORGE#http://}/acme/web.git" HEAD:refs/heads/main 2>push.log
}

push_and_time() {
    local began
    push
    PUSHES=$((PUSHES + 1))
    began=$(date +%s%3N)
    wait_for "a status" has_status
    say "$1: first status after $(($(date +%s%3N) - began)) ms"
}

browse() { curl --silent --show-error --fail --location --cookie jar --cookie-jar jar "$@"; }

# Sends the form of the last page, with its hidden fields. Arguments: URL FIELD=VALUE...
submit() {
    local fields=() field
    while read -r field; do fields+=(--data-urlencode "$field"); done < <(
        sed -nE 's/.*<input type="hidden" name="([^"]+)" value="([^"]*)".*/\1=\2/p' page
        printf '%s\n' "${@:2}"
    )
    browse "${fields[@]}" "$1" >page
}

# Arguments: PEER
sign_in() {
    rm -f jar
    browse "$(url "$1")/login/forge" >page
    submit "$FORGE/user/login" "user_name=${LOGIN%:*}" "password=${LOGIN#*:}" || die "Gitea refuses the sign-in on n$1"
    if grep -qF authorize-app page; then submit "$FORGE/login/oauth/grant" granted=true; fi
    browse "$(url "$1")/account" >page
    grep -qF /sign-out page || die "nobody can sign in on n$1"
}

set_up() {
    api POST orgs '{"username": "acme"}' >/dev/null
    api POST orgs/acme/repos '{"name": "web", "private": true}' >/dev/null
    api POST users/team/tokens '{"name": "troupe", "scopes": ["write:admin", "write:issue", "read:organization", "write:repository", "write:user"]}' |
        jq -r .sha1 >token
    git init --quiet web
    push

    start_peer 1 init
    wait_for "the login" troupe nodes
    troupe connection add forge --kind gitea --url "$FORGE" --token-file token --group acme
    wait_for "the repository" troupe repo enable acme/web
    mkdir -p web/.github/workflows
    echo '{ on: push, jobs: { test: { runs-on: self-hosted, steps: [run: ls] } } }' >web/.github/workflows/ci.yml
    push_and_time "one peer"
    sign_in 1
}

grow() {
    local peer
    for peer in "${PEERS[@]:1}"; do start_peer "$peer" join "$(troupe token create "n$peer" --right join 2>/dev/null)"; done
    wait_for "three voters" survives_a_loss
    push_and_time "three peers"
}

# Arguments: PEER
lose_peer() {
    local other
    wait_for "one run for each push" has_runs "$PUSHES"
    kill -KILL "${PROCESSES[$1]}"
    wait "${PROCESSES[$1]}" 2>/dev/null || true

    push_and_time "n$1 is dead"
    troupe variable set acme/web DEAD "n$1" >/dev/null
    for other in "${PEERS[@]}"; do [[ $other == "$1" ]] || sign_in "$other"; done

    restart_peer "$1"
    wait_for "the return of n$1" survives_a_loss
}

# A frozen peer takes connections and never answers, like a machine without power.
freeze_peer() {
    kill -STOP "${PROCESSES[$1]}"
    for _ in 1 2 3; do
        push_and_time "n$1 is frozen"
    done
    kill -CONT "${PROCESSES[$1]}"
    wait_for "the return of n$1" survives_a_loss
}

has_two_webhooks() { api GET repos/acme/web/hooks | jq -e 'length == 2 and all(.config.url | contains("127.0.0.11") | not)'; }

remove_first_peer() {
    troupe drain n1 --wait >/dev/null
    troupe cluster remove n1 >/dev/null
    wait_for "the end of the webhook to n1" has_two_webhooks
    push_and_time "n1 is removed"
    sign_in 2
    wait_for "one run for each push" has_runs "$PUSHES"
}

drill() {
    local peer
    export XDG_CONFIG_HOME=$PWD/config1
    unset {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
    start_gitea
    set_up
    grow
    for peer in "${PEERS[@]}"; do lose_peer "$peer"; done
    for peer in "${PEERS[@]}"; do freeze_peer "$peer"; done
    remove_first_peer
    say "each of $PUSHES pushes has one run, and people could sign in on every peer"
}

if is_in_namespace "$@"; then drill; else run_in_namespace "$ROOT/scripts/dev/test-peers.sh"; fi
