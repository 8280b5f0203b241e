# shellcheck shell=bash
# A cluster in the working directory, with one repository, to which a test adds machines.
#
# Source this after namespace.sh, and call its functions inside the namespace. The caller sets HERE to the workflows.

troupe() { "$TROUPE_BIN" "$@"; }

# Arguments: TEXT COMMAND...
prints() { "${@:2}" | grep -iF -- "$1"; }

remove_containers() {
    local label
    label=label=troupe.node=$(cat peer/data/node-id)
    kill "$PEER" && wait "$PEER"
    docker ps --all --quiet --filter "$label" | xargs -r docker rm --force >/dev/null
    docker network ls --quiet --filter "$label" | xargs -r docker network rm >/dev/null
}

# Arguments: DIRECTORY OF THE AGENTS
start_cluster() {
    export TROUPE_DRIVER__AGENTS=$1 TROUPE_ACTIONS__NODE_DIRECTORY=$PWD/runtimes TROUPE_ACTIONS__SOURCE=http://127.0.0.1:1
    export TROUPE_RUNNER__DEFAULT_IMAGE=${JOB_IMAGE:-troupe/busybox:local} TROUPE_IMAGE__BASE=127.0.0.1:1/none
    ip link set lo up
    ssh-keygen -q -t ed25519 -N '' -f key
    mkdir runtimes
    git init -q -b main repo
    git daemon --export-all --base-path=. 2>git.log &
    "$TROUPE_BIN" init --name peer --dir peer --advertise 127.0.0.1 >peer.log 2>&1 &
    PEER=$!
    trap remove_containers EXIT
    wait_for "the cluster" troupe repo add team/demo git://127.0.0.1/repo --secret a-secret-for-webhooks
}

# Starts a container without a network, which ends with this script. Sets CONTAINER, and TO_HOST to the options with which
# a driver reaches its sshd. Arguments: IMAGE SCRIPT
start_host() {
    CONTAINER=troupe-host-${PWD##*.}
    sleep infinity | docker run --rm --interactive --init --network none --user root --name "$CONTAINER" "$1" sh -ec \
        "mkdir -p /run/sshd ~root/.ssh; echo $(cat key.pub) >~root/.ssh/authorized_keys; $2
        echo ready; cat" >host.log 2>&1 &
    wait_for "the host" grep -x ready host.log
    # shellcheck disable=SC2034  # The caller reads it.
    TO_HOST=(--key "$PWD/key" --option "ProxyCommand=docker exec --interactive $CONTAINER /usr/sbin/sshd -i -o UsePAM=no")
}

# Arguments: NAME DRIVER...
add_machine() {
    local token
    token=$(troupe token create "$1" --right worker --json | jq -r .token)
    "$TROUPE_BIN" join "$token" --name "$1" --dir "$1" --json -- "${@:2}" >"$1.json" 2>"$1.log" &
    until [[ -s $1.json ]]; do
        kill -0 $! 2>/dev/null || die "cannot add the machine $1" "$(cat "$1.log")"
        sleep 0.2
    done
}

# Commits a workflow, runs it and prints its log. Sets RUN. Arguments: FILE
run_workflow() {
    local status=0
    install -D -m 644 "$HERE/$1" "repo/.github/workflows/$1"
    git -C repo add --all
    git -C repo -c user.name=t -c user.email=t@example.com commit -q --allow-empty -m "$1"
    timeout 1200 "$TROUPE_BIN" run watch "$(troupe dispatch team/demo "$1")" || status=$?
    RUN=$(troupe runs --json | jq -r '.items[0].id')
    troupe logs "$RUN"
    [[ $status -eq 0 ]] || die "$1 has not succeeded" "$(tail ./*.log)"
}
