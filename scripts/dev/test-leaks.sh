#!/usr/bin/env bash
# Follows docs/guides/first-cluster.md from a second machine, with a real Gitea and Chromium, and captures the traffic to
# the node. Then lets jobs trace, fail and upload awkward secrets. Fails if a credential is readable in the capture, or
# a secret in anything that the cluster has stored or sent. Needs root and micromamba.
#
#   scripts/dev/test-leaks.sh
#
# Environment:
#   TROUPE_BIN           the binary to test (default: build it)
#   TROUPE_BUILD_CACHE   where Gitea is installed (default: troupe in XDG_CACHE_HOME, or in ~/.cache)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=test-leaks IMAGE=troupe/runner-small:local NODE=10.77.0.1 OFFICE=10.77.0.2
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"
# shellcheck source=scripts/lib/gitea.sh
source "$ROOT/scripts/lib/gitea.sh"

FORGE=http://$OFFICE:3000
# Each secret has the word "planted", which no quoting changes.
# shellcheck disable=SC2016 # The dollar signs belong to the secrets.
readonly SECRETS=("it's planted" 'a "planted" one' 'planted $HOME `id` \n' 'Grüße, planted' $'planted\tline\nplanted!')

# --- the office, which has Gitea, a browser and the command line ---------------------------------------------

troupe() { "$TROUPE_BIN" "$@"; }

# Sends a command of WebDriver to the browser. Arguments: PATH [JSON]
browser() { curl --silent --fail-with-body ${2:+--json "$2"} "http://127.0.0.1:9515/session$SESSION$1"; }
visit() { browser /url "$(jq -n --arg url "$1" '{$url}')" >last || die "cannot open $1" "$(cat last)"; }
in_page() { browser /execute/sync "$(jq -n --arg script "$1" '{$script, args: []}')" | jq -e .value; }
is_signed_in() { in_page "return location.port == 7070 && document.querySelector('form[action^=\"/sign-out\"]') != null"; }
note_cookies() { browser /cookie | jq -er '.value[] | select(.name | test("troupe")) | .value' >>credentials; }

# A person passes the warning about the cluster's own certificate.
open_browser() {
    local options='{"args": ["--headless", "--no-sandbox", "--disable-background-networking", "--no-proxy-server"]}'
    SESSION=''
    SESSION=/$(browser '' "{\"capabilities\": {\"alwaysMatch\": {\"acceptInsecureCerts\": true, \"goog:chromeOptions\": $options}}}" |
        jq -er .value.sessionId)
}

sign_in_with_link() {
    open_browser
    visit "$(<sign-in-link)"
    is_signed_in >/dev/null || in_page "document.querySelector('main form button').click(); return true" >/dev/null
    wait_for "the signed-in page" is_signed_in
    note_cookies
    grep -oE '[A-Za-z0-9_-]{40,}' sign-in-link >>credentials
}

sign_in_with_gitea() {
    open_browser
    visit "http://$NODE:7070/"
    in_page "document.querySelector('[href^=\"/login/\"], form[action^=\"/login/\"] button').click(); return true" >/dev/null
    wait_for "Gitea's form" in_page "const name = document.querySelector('#user_name'); name.value = '${LOGIN%:*}';
        document.querySelector('#password').value = '${LOGIN#*:}'; name.form.submit(); return true"
    wait_for "the consent" in_page "document.querySelector('#authorize-app').click(); return true"
    wait_for "the signed-in page" is_signed_in
    note_cookies
}

# Arguments: REFSPEC
push() { git -C web push --quiet "http://$LOGIN@${FORGE#http://}/acme/web.git" "$1" 2>push.log; }

# Arguments: BRANCH
commit_and_push() {
    git -C web add --all
    git -C web -c user.name=test -c user.email=test@example.com commit --quiet --allow-empty --message Change
    push "HEAD:refs/heads/$1"
}

list_statuses() { api GET "repos/acme/web/commits/$(git -C web rev-parse HEAD)/statuses?limit=50"; }
has_verdict() { list_statuses | jq -e --arg state "$1" 'any(.context == "troupe" and .status == $state)'; }
has_comment() { api GET repos/acme/web/issues/1/comments | jq -e 'length > 0'; }
has_tag_runs() { troupe runs --json | jq -e --argjson count "$1" '[.items[] | select(.git_ref == "refs/tags/v1")] | length == $count'; }

follow_guide() {
    api POST orgs '{"username": "acme"}' >/dev/null
    api POST orgs/acme/repos '{"name": "web", "private": true}' >/dev/null
    api POST users/team/tokens '{"name": "troupe", "scopes": ["write:admin", "write:issue", "read:organization", "write:repository", "write:user"]}' |
        jq -r .sha1 | tee token >>credentials
    git init --quiet web
    commit_and_push main

    sign_in_with_link
    troupe connection add my-gitea --kind gitea --url "$FORGE" --token-file token --group acme
    troupe repo enable acme/web
    sign_in_with_gitea

    mkdir -p web/.github/workflows
    echo '{ on: { pull_request: {}, push: { tags: [v1] } }, jobs: { test: { runs-on: ubuntu-latest, steps: [uses: actions/checkout@v4, run: ls] } } }' \
        >web/.github/workflows/ci.yml
    commit_and_push topic
    api POST repos/acme/web/pulls '{"title": "Add a workflow", "head": "topic", "base": "main"}' >/dev/null
    wait_for "a green pull request" has_verdict success
    say "the guide leads to a green pull request"
}

push_tag_twice() {
    push HEAD:refs/tags/v1
    wait_for "the tag's run" has_tag_runs 1
    push :refs/tags/v1
    push HEAD:refs/tags/v1
    wait_for "the tag's second run" has_tag_runs 2
    say "a tag that is deleted and pushed again is built again"
}

write_leaky_workflow() {
    cat >web/.github/workflows/leaky.yml <<'END'
on: pull_request
jobs:
  deploy:
    runs-on: ubuntu-latest
    strategy: { fail-fast: false, matrix: { shell: [bash, sh] } }
    defaults: { run: { shell: "${{ matrix.shell }}" } }
    env: { A: "${{ secrets.S0 }}", B: "${{ secrets.S1 }}", C: "${{ secrets.S2 }}", D: "${{ secrets.S3 }}", E: "${{ secrets.S4 }}" }
    steps:
      - { uses: actions/checkout@v6, with: { token: "${{ secrets.PAT }}" } }
      - run: |
          set -x
          for value in "$A" "$B" "$C" "$D" "$E"; do
            copy=$value
            : --password "$value" "--password=$value"
            LC_ALL=C bash -xc 'printf "%q\n" "$1"; value=$1; declare -p value' - "$value"
            bash -xc '[[ x == "$1" ]] || true' - "$value"
            echo "::error::cannot log in with $value"
          done
          export -p
          set
          false "$A"
      - if: always()
        run: tar cf "$RUNNER_TEMP/workspace.tar" . && mv "$RUNNER_TEMP/workspace.tar" .
      - if: always()
        uses: actions/upload-artifact@v4
        with: { name: "${{ matrix.shell }}", path: workspace.tar }
END
}

plant_secrets() {
    local index
    for index in "${!SECRETS[@]}"; do printf %s "${SECRETS[index]}" | troupe secret set acme/web "S$index" >/dev/null; done
    troupe secret set acme/web PAT --from-file token >/dev/null
    printf 'x-access-token:%s' "$(<token)" | base64 -w 0 | cat - <(echo) >>credentials
    printf '%s\n' planted 'p\l\a\n\t' >>credentials
    troupe repo edit acme/web --failure-comment true >/dev/null

    (while true; do printf 'HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n' | busybox nc -l -p 8080 >>messages; done) &
    troupe notify add all --webhook "http://$OFFICE:8080/" --pull-requests >/dev/null
    write_leaky_workflow
    commit_and_push topic
    wait_for "a red pull request" has_verdict failure
    wait_for "the comment" has_comment
    wait_for "the message" grep -F leaky messages
}

collect_outputs() {
    local run
    run=$(troupe runs --workflow leaky.yml --json | jq -er '.items[0].id')
    mkdir found
    # These commands exit with 1 for a run that has failed.
    troupe run watch "$run" >found/watch 2>&1 || (($? == 1))
    troupe logs "$run" >found/log 2>&1 || (($? == 1))
    troupe run show "$run" --json >found/run || (($? == 1))
    troupe artifacts "$run" --download found/artifacts >/dev/null
    list_statuses >found/statuses
    api GET repos/acme/web/issues/1/comments >found/comments
    cp messages found
    visit "https://$NODE:7070/runs/$run"
    browser /source >found/page

    [[ $(find found -name workspace.tar | wc -l) -eq 2 ]] || die "expected two workspaces" "$(cat found/log)"
    ! grep -raFf credentials found || die "the lines above have a secret"
    say "no secret is in the log with its $(grep -cF '***' found/log) masked lines, the page, the statuses, the comment, the message or the artifacts"
}

run_office() {
    set -o errtrace
    trap 'say "failed: $BASH_COMMAND" >&2' ERR
    ip link set lo up
    wait_for "the link to the node" ip address add "$OFFICE/24" dev office
    ip link set office up
    printf '%s\n' 'RUN_USER = nobody' '[server]' "ROOT_URL = $FORGE" 'DISABLE_SSH = true' '[database]' 'DB_TYPE = sqlite3' \
        '[security]' 'INSTALL_LOCK = true' '[webhook]' 'ALLOWED_HOST_LIST = private' >app.ini
    run_gitea
    chromedriver --port=9515 >chromedriver.log 2>&1 &
    wait_for "the browser" curl --silent --fail http://127.0.0.1:9515/status

    follow_guide
    push_tag_twice
    plant_secrets
    collect_outputs
}

# --- the node's machine ---------------------------------------------------------------------------------------

start_node() {
    docker load --quiet --input image.tar >/dev/null
    ip link add lan type veth peer name office
    ip address add "$NODE/24" dev lan
    ip link set lan up
    tcpdump --immediate-mode -U -Z root -i lan -w capture portrange 7070-7072 2>tcpdump.log &
    wait_for "the capture" grep -F listening tcpdump.log

    TROUPE_RUNNER__DEFAULT_IMAGE=$IMAGE "$TROUPE_BIN" init --dir node --advertise "$NODE" --foreground >node.log 2>&1 &
    wait_for "the node" troupe nodes
    troupe ui 2>&1 | grep -oE 'https://[^ ]+' >sign-in-link
    troupe token create office --right admin | tee admin-token >credentials
}

run_node() {
    local office
    export HOME=$PWD XDG_CONFIG_HOME=$PWD/config
    unset {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
    trap 'kill $(jobs -pr)' EXIT
    start_node

    TROUPE_ADDR=https://$NODE:7070 TROUPE_TOKEN=$(<admin-token) \
        unshare --net --pid --fork --kill-child --mount-proc "$ROOT/scripts/dev/test-leaks.sh" --inside &
    office=$!
    wait_for "the office's network" test ! "/proc/$office/ns/net" -ef /proc/self/ns/net
    ip link set office netns "$office"
    wait "$office"

    grep -aqF 'POST /v1/hooks/' capture || die "the capture lacks the webhooks"
    ! grep -aoFf credentials capture || die "the capture has the credentials above"
    ! grep -aoiE '(authorization|cookie): .*troupe.*' capture || die "the capture has the headers above"
    say "none of $(wc -l <credentials) credentials is readable in the $(wc -c <capture) bytes of the capture"
}

main() {
    local work packages
    mapfile -t packages < <(missing_packages chromium:chromium chromedriver:chromium-driver tcpdump:tcpdump jq:jq ip:iproute2)
    install_packages "${packages[@]}"
    install_gitea
    find_binary
    "$ROOT/scripts/base-image.sh" runner-small

    work=$(mktemp -d)
    # shellcheck disable=SC2064
    trap "rm -rf '$work'" EXIT
    docker save --output "$work/image.tar" "$IMAGE"
    TROUPE_BIN=$TROUPE_BIN TROUPE_BUILD_CACHE=$BUILD_CACHE TROUPE_ENGINE_IMAGES=busybox \
        "$ROOT/scripts/dev/with-engine.sh" local env --chdir "$work" "$ROOT/scripts/dev/test-leaks.sh" --node
}

if is_in_namespace "$@"; then run_office; elif [[ ${1:-} == --node && -n ${TROUPE_TEST_ENGINE:-} ]]; then run_node; else main; fi
