#!/usr/bin/env bash
# Follows docs/guides/connect-a-forge.md from the installed package to a green commit, with a real Gitea in its default
# configuration. Prints the steps, and the time from a push to its green status. Needs root and micromamba.
#
#   scripts/dev/test-company.sh lan      Gitea is in the cluster's network, so it refuses to send webhooks there
#   scripts/dev/test-company.sh proxy    the cluster's only way out is tinyproxy. Gitea is beyond it, has a private CA,
#                                        and has no route to the cluster
#
# Environment:
#   TROUPE_BIN           the binary to pack (default: build it)
#   TROUPE_BUILD_CACHE   where Gitea is installed (default: troupe in XDG_CACHE_HOME, or in ~/.cache)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=test-company IMAGE=troupe/runner-small:local PUSHES=5
readonly CLUSTER=10.77.0.1 GATEWAY=10.77.0.2 OUTSIDE=10.78.0.2 NAME=git.company.example
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"
# shellcheck source=scripts/lib/gitea.sh
source "$ROOT/scripts/lib/gitea.sh"

# --- the company: runs in namespaces of its own, in which this script is the first process --------------------

# Arguments: DEVICE ADDRESS
set_address() { ip address add "$2/24" dev "$1" && ip link set "$1" up; }

# Starts the gateway, and makes this namespace the network beyond it. The gateway forwards no packets.
start_proxy() {
    local gateway
    printf '%s\n' '127.0.0.1 localhost' "$OUTSIDE $NAME" >hosts
    mount --bind hosts /etc/hosts
    unshare --net sleep infinity &
    gateway=$!
    wait_for "the gateway" grep -qx sleep "/proc/$gateway/comm"
    ip link set lan netns "$gateway"
    ip link add eth0 type veth peer name wan netns "$gateway"
    set_address eth0 "$OUTSIDE"
    printf '%s\n' 'Port 3128' "Listen $GATEWAY" 'LogLevel Connect' >tinyproxy.conf
    nsenter --target "$gateway" --net bash -ec "$(declare -f set_address); ip link set lo up; set_address lan $GATEWAY; set_address wan 10.78.0.1
        echo 0 >/proc/sys/net/ipv4/ip_forward; exec stdbuf -oL tinyproxy -d -c tinyproxy.conf" >proxy.log 2>&1 &
    wait_for tinyproxy nsenter --target "$gateway" --net bash -c ": </dev/tcp/$GATEWAY/3128"
}

create_certificates() {
    local new=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2)
    "${new[@]}" -subj /CN=company -keyout company.key -out company.pem
    "${new[@]}" -subj "/CN=$NAME" -keyout server.key -out server.pem -CA company.pem -CAkey company.key \
        -addext "subjectAltName=DNS:$NAME" -addext basicConstraints=CA:FALSE
    export CURL_CA_BUNDLE=$PWD/company.pem GIT_SSL_CAINFO=$PWD/company.pem
} 2>openssl.log

# Arguments: REPOSITORY
push() {
    git -C "$1" add --all
    git -C "$1" -c user.name=test -c user.email=test@example.com commit --quiet --allow-empty --message Change
    git -C "$1" push --quiet "${FORGE/:\/\//://$LOGIN@}/acme/$1.git" HEAD:refs/heads/main
}

# Arguments: lan|proxy
create_sources() {
    # A server in a private network would have to be listed in `actions.sources`.
    local action=./greet
    [[ $1 == lan ]] || action=$FORGE/acme/greet@main
    api POST orgs '{"username": "acme"}'
    api POST orgs/acme/repos '{"name": "app", "private": true}'
    api POST orgs/acme/repos '{"name": "greet"}'
    git init --quiet app
    git init --quiet greet
    # shellcheck disable=SC2016 # The job expands it.
    echo 'runs: { using: composite, steps: [{ shell: bash, run: echo "greeting=hello" >>"$GITHUB_ENV" }] }' >greet/action.yml
    push greet
    python3 - <<'END'
import zipfile
with zipfile.ZipFile("answer-1-py3-none-any.whl", "w") as wheel:
    wheel.writestr("answer.py", "VALUE = 42")
    wheel.writestr("answer-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: answer\nVersion: 1\n")
    wheel.writestr("answer-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
    wheel.writestr("answer-1.dist-info/RECORD", "")
END
    curl --silent --show-error --fail --user "$LOGIN" "$FORGE/api/packages/acme/pypi" -F name=answer -F version=1 \
        -F content=@answer-1-py3-none-any.whl -F "sha256_digest=$(sha256sum <answer-1-py3-none-any.whl | cut -c -64)"
    mkdir -p app/.github/workflows app/greet
    cp greet/action.yml app/greet
    # The small image has no pip, so the repository brings it.
    python3 -m venv venv
    (cd venv/lib/python*/site-packages && python3 -m zipfile -c "$OLDPWD/app/pip.zip" pip)
    echo "{on: pull_request, jobs: {test: {runs-on: ubuntu-latest, steps: [run: 'true']}}}" >app/.github/workflows/pull.yml
    cat >app/.github/workflows/ci.yml <<END
on: push
permissions: { contents: write }
jobs:
  test:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - uses: $action
      - run: PYTHONPATH=pip.zip python3 -m pip install --target . --index-url $FORGE/api/packages/acme/pypi/simple --trusted-host $GATEWAY answer
      - run: test "\$greeting \$(python3 -c 'import answer; print(answer.VALUE)')" = "hello 42"
      - run: |
          curl --silent --fail-with-body --header 'Authorization: token \${{ github.token }}' "\$GITHUB_API_URL/repos/acme/app" | jq -e .private
          git push origin "HEAD:refs/heads/built-\$GITHUB_RUN_NUMBER"
END
} >/dev/null

is_green() {
    api GET "repos/acme/app/commits/$(git -C app rev-parse HEAD)/status" | jq --exit-status '.state == "success"'
}

# A team may write the code and only read the issues, as is usual. Its member's pull request needs no approval.
check_fork_of_member() {
    local team
    api POST admin/users '{"username": "bob", "email": "bob@example.com", "password": "a-password", "must_change_password": false}'
    team=$(api POST orgs/acme/teams '{"name": "developers", "includes_all_repositories": true,
        "units_map": {"repo.code": "write", "repo.pulls": "write", "repo.issues": "read"}}' | jq .id)
    api PUT "teams/$team/members/bob"
    api POST 'repos/acme/app/forks?sudo=bob' '{}'
    for number in 1 2; do
        git -C app -c user.name=test -c user.email=test@example.com commit --quiet --allow-empty --message "Fix $number"
        git -C app push --quiet "${FORGE/:\/\//://bob:a-password@}/bob/app.git" HEAD:refs/heads/fix
        [[ $number == 2 ]] || api POST 'repos/acme/app/pulls?sudo=bob' '{"title": "Fix", "head": "bob:fix", "base": "main"}'
        wait_for "a green pull request" is_green
    done
} >/dev/null

# Arguments: lan|proxy
run_company() {
    local settings=('RUN_USER = nobody' '[database]' 'DB_TYPE = sqlite3' '[security]' 'INSTALL_LOCK = true' '[server]') start
    ip link set lo up
    wait_for "the link to the cluster" ip link show lan
    if [[ $1 == proxy ]]; then
        FORGE=https://$NAME:3000
        start_proxy
        create_certificates
        settings+=('PROTOCOL = https' "CERT_FILE = $PWD/server.pem" "KEY_FILE = $PWD/server.key")
    else
        FORGE=http://$GATEWAY:3000
        set_address lan "$GATEWAY"
    fi
    printf '%s\n' "${settings[@]}" "ROOT_URL = $FORGE" >app.ini
    run_gitea
    create_sources "$1"
    api POST users/team/tokens '{"name": "troupe", "scopes": ["write:admin", "write:issue", "read:organization", "write:repository", "write:user"]}' | jq -r .sha1 >token
    echo "$FORGE" >ready
    wait_for "the connection" test -e connected
    for _ in $(seq "$PUSHES"); do
        start=$(date +%s%3N)
        push app
        wait_for "a green commit" is_green
        echo $(($(date +%s%3N) - start)) >>delays
    done
    check_fork_of_member
    [[ $1 == lan ]] || ! ip route get "$CLUSTER" 2>/dev/null || die "Gitea has a route to the cluster"
    mv delays "done"
    wait
}

# --- the cluster's administrator ------------------------------------------------------------------------------

# Waits until a file exists, or the company has ended. It has its own time limits. Arguments: PID FILE
wait_for_company() {
    while [[ ! -s $2 ]] && kill -0 "$1" 2>/dev/null; do sleep 0.2; done
    [[ -s $2 ]]
}

# Arguments: lan|proxy
run_cluster() {
    local company process
    # shellcheck source=scripts/lib/hosts.sh
    source "$ROOT/scripts/lib/hosts.sh"
    trap finish EXIT
    install_gitea
    on_path tinyproxy || install_packages tinyproxy-bin
    "$ROOT/scripts/base-image.sh" runner-small
    TROUPE_PACKAGE_DIR=$WORK "$ROOT/scripts/package.sh" deb
    start_host 1 "$IMAGE"
    docker save "$IMAGE" | on 1 docker load --quiet

    company=$WORK/company
    mkdir "$company"
    TROUPE_BUILD_CACHE=$BUILD_CACHE env --unset=http_proxy --unset=https_proxy HOME="$company" \
        unshare --net --pid --fork --kill-child --mount-proc --wd "$company" "$ROOT/scripts/dev/test-company.sh" --inside "$1" &
    process=$!
    # unshare ignores SIGTERM.
    # shellcheck disable=SC2064
    trap "status=\$?; { kill -KILL $process && wait $process; } 2>/dev/null || true; finish \$status" EXIT
    cd "$WORK"
    wait_for "the company's network" test ! "/proc/$process/ns/net" -ef /proc/self/ns/net
    on 1 sh -ec "ip link add eth0 type veth peer name lan netns $process; ip address add $CLUSTER/24 dev eth0; ip link set eth0 up
        ip route add default via $GATEWAY"
    # The gateway refuses each lookup at once. This machine's name server would leave them unanswered.
    on 1 sh -ec "rm -f /etc/resolv.conf; echo nameserver $GATEWAY >/etc/resolv.conf"
    wait_for_company "$process" "$company/ready" || die "cannot start Gitea; the reason is above"

    if [[ $1 == proxy ]]; then
        ! on 1 curl --silent --max-time 2 --insecure "https://$OUTSIDE:3000" || die "the cluster reaches Gitea without the proxy"
        on 1 install -m 644 "$company/company.pem" /etc/troupe/company-ca.pem
        printf '%s\n' '[network]' "proxy = 'http://$GATEWAY:3128'" "ca_file = '/etc/troupe/company-ca.pem'" | typed 1 tee --append /etc/troupe/troupe.toml
    fi
    typed 1 troupe init
    echo "in Gitea: create a token" >>typed
    typed 1 troupe connection add forge --kind gitea --url "$(<"$company/ready")" --token-file "$company/token" --group acme
    typed 1 troupe repo enable acme/app
    echo "git push" >>typed
    touch "$company/connected"
    wait_for_company "$process" "$company/done" || die "no commit became green" "$(on 1 troupe runs; on 1 troupe logs acme/app#1 2>&1 | tail -n 30)"

    on 1 troupe connection check forge
    on 1 troupe migrate acme
    # The branches that the jobs have pushed start nothing.
    [[ $(on 1 troupe runs --json | jq '.items | length') -eq $((PUSHES + 2)) ]] || die "expected one run for each push" "$(on 1 troupe runs --json | jq -c '.items[] | [.git_ref, .commit, .sender]')"
    cat typed
    say "green after $(wc -l <typed) steps; milliseconds from each push to its green status: $(xargs <"$company/done")"
}

case ${1:-} in
lan | proxy) run_cluster "$1" ;;
*) if is_in_namespace "$@"; then run_company "$2"; else die "expected lan or proxy"; fi ;;
esac
