#!/usr/bin/env bash
# Sends requests that schemathesis generates to every operation of the API. Fails on a server error, and on a
# status, content type or body that the API description does not have.
#
#   scripts/dev/fuzz-api.sh [EXAMPLES] [OPTION]...     random examples per operation (default 50), and options for
#                                                  `schemathesis run`, such as `--seed N`
#
# Generated requests name servers to call and scripts to run. So the node and the fuzzer share a network
# namespace that has only loopback, and the node has no slots while the fuzzer runs.
#
# Environment:
#   TROUPE_BIN           the binary to test (default: build it)
#   TROUPE_BUILD_CACHE   where schemathesis is installed (default: troupe in XDG_CACHE_HOME, or in ~/.cache)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=fuzz-api FILES=$ROOT/scripts/dev/fuzz-api URL=http://127.0.0.1:7070 MAX_SECONDS=1800
TROUPE_BIN=${TROUPE_BIN:+$(realpath "$TROUPE_BIN")}
cd "$ROOT"
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh
# shellcheck source=scripts/lib/target.sh
source scripts/lib/target.sh

# Arguments: METHOD PATH [JSON]
api() {
    curl --silent --show-error --fail-with-body -X "$1" -H "Authorization: Bearer $(cat data/admin-token)" ${3:+--data "$3"} "$URL/v1/$2"
}

# Waits until a condition holds for an answer. Arguments: PATH CONDITION
wait_for() {
    local deadline=$((SECONDS + 120))
    until [[ $(api GET "$1" 2>/dev/null | jq "$2" 2>/dev/null) == true ]]; do
        kill -0 "$NODE" || die "the node has stopped"
        ((SECONDS < deadline)) || die "timed out waiting for $2 at /v1/$1"
        sleep 0.2
    done
}

# Arguments: SLOTS
start_node() {
    TROUPE_NODE__SLOTS=$1 TROUPE_RUNNER__EXECUTOR=fake TROUPE_SECRETS__KEY_FILE=secrets.key \
        TROUPE_MAIL__URL='smtp://127.0.0.1:2525?tls=none' TROUPE_MAIL__FROM=ci@example.com \
        "$TROUPE_BIN" node >>node.log 2>&1 &
    NODE=$!
    wait_for nodes ".items[0].slots == $1"
    wait_for cluster '.release != "0.1"'
}

# Leaves a failed run with a log and an artifact, and a run whose jobs wait for approval.
add_data() {
    export FUZZ_SECRET=a-secret-for-webhooks FUZZ_CLONE_URL=git://127.0.0.1/demo
    git init --quiet --initial-branch main demo
    mkdir -p demo/.github
    cp -r "$FILES/workflows" demo/.github
    git -C demo add .
    git -C demo -c user.name=fuzz -c user.email=fuzz@example.com commit --quiet --message first
    git daemon --listen=127.0.0.1 --export-all "--base-path=$PWD" &
    api PUT repos/demo "$(jq -n '{clone_url: env.FUZZ_CLONE_URL, webhook_secret: env.FUZZ_SECRET}')"
    api PUT repos/demo/environments/guarded '{"approval": true}'
    api POST repos/demo/dispatch '{"workflow": ".github/workflows/fails.yml"}'
    wait_for runs '.items[0] | .outcome == "failed" and .error == null'
    api POST repos/demo/dispatch '{"workflow": ".github/workflows/waits.yml"}'
    wait_for 'jobs?state=held' '.items | length == 2'
}

# Runs inside the namespaces, in an empty folder. Arguments: EXAMPLES [OPTION]...
fuzz() {
    [[ $$ -eq 1 && -z $(ip -oneline link show up) ]] || die "refusing to run outside a new network namespace"
    ip link set lo up
    cd "$HOME"
    { "$TROUPE_BIN" ca init && "$TROUPE_BIN" ca issue node-1; } >/dev/null
    head -c 32 /dev/urandom | base64 >secrets.key
    start_node 1
    add_data >>node.log
    kill "$NODE"
    wait "$NODE"
    # A request could end a drain, but none can add slots.
    start_node 0
    local attempts
    attempts=$(ls data/attempts)
    FUZZ_URL=$URL FUZZ_TOKEN=$(cat data/admin-token) SCHEMATHESIS_HOOKS=hooks PYTHONPATH=$FILES PYTHONDONTWRITEBYTECODE=1 \
        timeout "$MAX_SECONDS" "$VENV/bin/schemathesis" run "$URL/v1/openapi.json" \
        --header "Authorization: Bearer $(cat data/admin-token)" --max-examples "$1" --request-timeout 30 \
        --checks not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance \
        --suppress-health-check all "${@:2}"
    api GET tokens >/dev/null || die "the node has stopped, or the fuzzer has lost its token"
    [[ -z $(comm -13 <(printf '%s\n' "$attempts") <(ls data/attempts)) ]] || die "the node has started a job"
    ! grep panicked node.log || die "the node has panicked"
}

main() {
    # The namespace for processes ends the node and the git server with this script.
    local isolated=(unshare --net --pid --fork --kill-child --mount-proc) examples=${1:-50} missing work
    [[ $examples =~ ^[1-9][0-9]*$ ]] || die "expected a number of examples" "usage: scripts/dev/fuzz-api.sh [EXAMPLES] [OPTION]..."
    [[ $(id -u) -eq 0 ]] || isolated+=(--map-root-user)
    "${isolated[@]}" true || die "cannot create a network namespace, and will not run without one" \
        "to do: run this as root, or allow user namespaces"
    mapfile -t missing < <(missing_packages curl:curl git:git ip:iproute2 jq:jq python3:python3)
    install_packages "${missing[@]}"
    install_python_packages schemathesis "$FILES/requirements.txt"
    find_binary
    work=$(mktemp -d)
    # Proxies, SSH agents and settings of Troupe stay outside.
    env -i "PATH=$PATH" "HOME=$work" "TROUPE_BIN=$TROUPE_BIN" "VENV=$VENV" LANG=C.UTF-8 \
        "${isolated[@]}" "$ROOT/scripts/dev/fuzz-api.sh" --inside "$examples" "${@:2}" ||
        die "failed, or took more than $MAX_SECONDS seconds; the node's log is $work/node.log"
    rm -rf "$work"
}

if [[ ${1:-} == --inside ]]; then fuzz "${@:2}"; else main "$@"; fi
