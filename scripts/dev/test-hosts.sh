#!/usr/bin/env bash
# Installs the Debian package on three hosts, makes them a cluster with one command each, and builds on all of them.
# Prints the lines that an administrator types. Needs root.
#
#   scripts/dev/test-hosts.sh
#
# Environment:
#   TROUPE_BIN    the binary to pack (default: build it)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=test-hosts
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"
# shellcheck source=scripts/lib/hosts.sh
source "$ROOT/scripts/lib/hosts.sh"

connect_hosts() {
    local n
    on 1 ip link add eth0 type bridge
    for n in 2 3; do
        on 1 ip link add "to-$n" type veth peer name eth0 netns "$(<"$WORK/$n/pid")"
        on 1 ip link set "to-$n" master eth0 up
    done
    # Docker's firewall would drop what the bridge forwards.
    on 1 iptables -I FORWARD -i eth0 -o eth0 -j ACCEPT
    for n in 1 2 3; do
        on "$n" sh -ec "ip address add 198.51.100.$n/24 dev eth0; ip link set eth0 up; ip route add default dev eth0"
    done
}

serve_repository() {
    mkdir -p "$WORK/app/.github/workflows"
    printf 'on: workflow_dispatch\njobs:\n' >"$WORK/app/.github/workflows/ci.yml"
    for n in 1 2 3; do
        echo "  on-$n: { runs-on: ubuntu-latest, x-troupe: { require: name == host-$n }, steps: [uses: actions/checkout@v4, run: test -d .github] }"
    done >>"$WORK/app/.github/workflows/ci.yml"
    git -C "$WORK/app" init -q -b main
    git -C "$WORK/app" add .
    git -C "$WORK/app" -c user.name=test -c user.email=test@example.com commit -qm "Add a workflow"
    on 1 git daemon --detach --export-all --base-path="$WORK" "$WORK/app"
}

main() {
    local n tokens
    trap finish EXIT
    TROUPE_PACKAGE_DIR=$WORK "$ROOT/scripts/package.sh" deb
    for n in 1 2 3; do start_host "$n" troupe/busybox:local; done
    connect_hosts
    serve_repository

    SECONDS=0
    typed 1 troupe init | tee "$WORK/init"
    mapfile -t tokens < <(sed -n 's/^ *troupe join //p' "$WORK/init")
    for n in 2 3; do typed "$n" troupe join "${tokens[n - 2]}"; done
    typed 1 troupe repo add app git://198.51.100.1/app --secret a-secret-for-webhooks
    typed 1 troupe dispatch app ci.yml
    on 1 timeout 60 sh -c 'until troupe run show app#1 >/dev/null 2>&1; do sleep 0.1; done; troupe run watch app#1'
    on 1 troupe status
    cat "$WORK/typed"
    say "built on three hosts after $(wc -l <"$WORK/typed") lines and $SECONDS s"
}

main
