#!/usr/bin/env bash
# Tests the command line for other systems. The programs for macOS must link. The one for Windows runs under Wine,
# against a node on loopback.
#
#   scripts/dev/test-clients.sh [PLATFORM]...      (default: windows-x64 macos-arm64 macos-x64)
#
# Needs root and Docker.
#
# Environment:
#   TROUPE_BIN    the node's binary (default: build it)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=test-clients
cd "$ROOT"
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh
# shellcheck source=scripts/lib/target.sh
source scripts/lib/target.sh

export CARGO_PROFILE_PORTABLE_OPT_LEVEL=0 CARGO_PROFILE_PORTABLE_LTO=off
export GIT_CONFIG_GLOBAL=/dev/null
WORK=$(mktemp -d)
readonly WORK CONTAINER=troupe-test-clients-$$ IP=127.70.$(($$ / 250 % 250)).$(($$ % 250 + 1))
readonly URL=https://$IP:17070 CHECKOUT="$WORK/my app" NOWHERE=http://127.0.0.1:1
PIDS=() NODE=''

clean_up() {
    set +e
    [[ ${#PIDS[@]} -eq 0 ]] || kill "${PIDS[@]}"
    tmux -S "$WORK/tmux" kill-server
    docker rm --force "$CONTAINER"
    wait
    if [[ -n $NODE ]]; then
        docker ps --all --quiet --filter "label=troupe.node=$NODE" | xargs -r docker rm --force
        docker network ls --quiet --filter "label=troupe.node=$NODE" | xargs -r docker network rm
        docker volume ls --quiet --filter "label=troupe.node=$NODE" | xargs -r docker volume rm
    fi
    rm -rf --one-file-system "$WORK"
}
trap 'clean_up >/dev/null 2>&1' EXIT

# Arguments: WHAT COMMAND...
wait_for() {
    local end=$((SECONDS + 120))
    until "${@:2}" >"$WORK/seen" 2>&1; do
        ((SECONDS < end)) || die "timed out waiting for $1" "$(cat "$WORK/seen")" "$(tail -n 5 "$WORK/node.log")"
        sleep 0.5
    done
}

on_linux() {
    TROUPE_TOKEN=$(cat "$WORK/data/admin-token") "$TROUPE_BIN" --addr "$URL" --ca-cert "$WORK/https.pem" "$@"
}

on_windows() { timeout 300 docker exec --interactive "$CONTAINER" wine troupe "$@"; }

# Runs the program for Windows, and checks how it ends. Arguments: EXIT_CODE PART_OF_THE_OUTPUT ARGUMENT...
expect() {
    local code=0 output
    output=$(on_windows "${@:3}" 2>&1) || code=$?
    [[ $code == "$1" && $output == *"$2"* ]] || die "troupe ${*:3}: expected code $1 and '$2', found $code:" "$output"
    say "passed: troupe ${*:3}"
}

# --- the node, the repository and Wine ----------------------------------------------------------------------

start_node() {
    "$TROUPE_BIN" ca init --dir "$WORK" >/dev/null
    "$TROUPE_BIN" ca issue node-1 --ca "$WORK" --out "$WORK" >/dev/null
    openssl rand -base64 -out "$WORK/secrets.key" 32
    chmod 0600 "$WORK/secrets.key"
    openssl req -x509 -newkey rsa:2048 -nodes -days 1 -subj "/CN=$IP" -addext "subjectAltName=IP:$IP" \
        -addext basicConstraints=critical,CA:FALSE -keyout "$WORK/https.key" -out "$WORK/https.pem" 2>/dev/null
    cat >"$WORK/config.toml" <<END
actions = { source = "$NOWHERE", node_url = "", node_musl_url = "" }
cluster.listen = "$IP:17071"
github_app.api_url = "$NOWHERE"
http = { listen = "$IP:17070", cert = "https.pem", key = "https.key" }
image.base = "127.0.0.1:1/none"
metrics.listen = "$IP:17072"
node.cpu_millis = 4000
runner.default_image = "troupe/busybox:local"
runner.network_guard = false
secrets.key_file = "secrets.key"
END
    env -C "$WORK" "$TROUPE_BIN" node --config config.toml >"$WORK/node.log" 2>&1 &
    PIDS+=($!)
    wait_for "the node" on_linux node show node-1 --json
    NODE=$(jq -r .id "$WORK/seen")
}

# Makes a checkout as Git for Windows does: with CRLF, and without modes.
create_repository() {
    local origin=$WORK/forge/team/app
    mkdir -p "$origin/.github/workflows"
    cat >"$origin/.github/workflows/ci.yml" <<'END'
on: push
jobs:
  build:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: |
          ./build.sh
          true
END
    install -m 0755 <(echo '#!/bin/sh') "$origin/build.sh"
    git -C "$origin" init --quiet --initial-branch main
    git -C "$origin" add .
    git -C "$origin" -c user.name=test -c user.email=test@localhost commit --quiet --message First
    "$(git --exec-path)/git-daemon" --export-all --reuseaddr "--listen=$IP" --port=17073 "--base-path=$WORK/forge" &
    PIDS+=($!)
    wait_for "the git server" git clone --config core.autocrlf=true "git://$IP:17073/team/app" "$CHECKOUT"
    git -C "$CHECKOUT" config core.fileMode false
    chmod -x "$CHECKOUT/build.sh"
}

# Answers the calls of test-clients/git.c. Wine's drive Z: is the root of Linux.
relay_git() {
    local call at code
    cd "$WORK/relay"
    while sleep 0.05; do
        [[ -e call ]] || continue
        mapfile -d '' call <call
        rm call
        for at in "${!call[@]}"; do
            [[ ${call[at]} =~ ^([A-Z_]+=)?Z:(.*) ]] && call[at]=${BASH_REMATCH[1]}${BASH_REMATCH[2]//\\//}
        done
        code=0
        env -C "${call[@]}" <stdin >stdout 2>stderr || code=$?
        echo "$code" >code.new
        mv code.new code
    done
}

start_wine() {
    mkdir "$WORK"/{bin,relay,temp}
    cp "$1" "$WORK/bin/troupe.exe"
    x86_64-w64-mingw32-gcc -o "$WORK/bin/git.exe" scripts/dev/test-clients/git.c
    relay_git &
    PIDS+=($!)
    # With a program that stays, Wine does not start and stop its services for each command.
    docker run --detach --interactive --init --name "$CONTAINER" --network host --pull never \
        --volume "$WORK:$WORK" --workdir "$CHECKOUT" --env WINEDEBUG=-all --env WINEDLLOVERRIDES=mscoree,mshtml= \
        --env LANG=C.UTF-8 --env "WINEPATH=Z:$WORK/bin" --env "RELAY=Z:$WORK/relay" troupe/wine:local wine cmd >/dev/null
    wait_for Wine docker exec "$CONTAINER" wine reg add 'HKCU\Environment' /f /v TMP /d "Z:$WORK/temp"
}

# --- the checks ---------------------------------------------------------------------------------------------

check_without_cluster() {
    expect 0 Register-ArgumentCompleter completions powershell
    expect 2 'needs Linux' init --name one
    expect 2 'needs Linux' node --config troupe.toml
    expect 2 'needs Linux' workflow run '.github\workflows\ci.yml'
    expect 0 '[]' workflow lint --json '.github\workflows\*.yml'
    expect 0 build workflow plan '.github\workflows\ci.yml'
    printf 'on: push\r\njobs: 1\r\n' >"$WORK/wrong.yml"
    expect 2 '"uri": "../wrong.yml"' workflow lint --format sarif '..\wrong.yml'
}

check_login() {
    expect 5 certificate login "$URL" --with-token <"$WORK/data/admin-token"
    expect 0 'signed in' login "$URL" --ca-cert '..\https.pem' --with-token <<<"$(cat "$WORK/data/admin-token")"$'\r'
    docker exec "$CONTAINER" sh -c 'test -s ~/.wine/drive_c/users/*/AppData/Local/troupe/logins.toml' ||
        die "the login is not in LOCALAPPDATA"
}

check_runs_and_artifacts() {
    local run name
    run=$(on_windows submit --name first --artifact 'out/**' 'mkdir -p out/a; echo grüße | tee out/a/b.txt')
    expect 0 grüße logs --follow "$run"
    expect 0 first runs
    expect 0 b.txt artifacts "$run" --download '..\files'
    cmp "$WORK/files/out/a/b.txt" <<<grüße
    wait_for "the statement" on_windows provenance get "$run"
    on_windows provenance get "$run" >"$WORK/files.intoto.jsonl"
    on_windows provenance key >"$WORK/key.pub"
    expect 0 '"verified": true' verify '..\files' --key '..\key.pub' --allow-untrusted --json

    run=$(on_linux submit --artifact '*' 'touch "a\x" C:x CON')
    on_linux run watch "$run" >/dev/null
    for name in 'a\x' C:x CON; do
        expect 6 'Windows does not allow' artifacts "$run" "$name" --download '..\refused'
    done
}

check_trial() {
    expect 0 team/app repo add team/app "git://$IP:17073/team/app" --secret "$(openssl rand -hex 16)"
    printf '%s\r\n' 'expr 1234000 + 567' >>"$CHECKOUT/build.sh"
    expect 0 1234567 workflow run '.github\workflows\ci.yml' --cluster
    expect 0 1234567 workflow run '.github\workflows\ci.yml' --cluster --job build
}

terminal() { tmux -S "$WORK/tmux" -f /dev/null "$@"; }

# Runs the program for Windows in a console. Argument: ITS ARGUMENTS
open_console() {
    # Wine reads the size only once, and Docker may set it later than that.
    local start="stty rows 30 cols 120; exec wine troupe $1"
    terminal new-session -d -x 120 -y 30 "docker exec -it $CONTAINER sh -c '$start'; echo ended with \$?; cat"
}

shows() {
    terminal capture-pane -p | tee "$WORK/screen"
    grep -q "$1" "$WORK/screen"
}

# Arguments: EXPECTED_TEXT KEY...
type_keys() {
    terminal send-keys "${@:2}"
    wait_for "'$1' in the console" shows "$1"
    say "passed: the console shows '$1'"
}

check_shell() {
    local run
    run=$(on_linux submit 'sleep 900')
    wait_for "the job to start" on_linux shell "$run" -- true
    expect 7 HELLO shell "$run" -- sh -c 'tr a-z A-Z; exit 7' <<<hello
    open_console "shell $run"
    wait_for "the prompt" shows 'workspace.*[#$]'
    type_keys '30 120' 'stty size' Enter
    # Ctrl-B moves left. Wine's console passes on neither arrow keys nor Ctrl-C in raw mode.
    type_keys 'got 42' "printf '\\377 got %d\\n' 2" C-b 4 Enter
    type_keys '^asleep' 'sh -c "echo asleep; exec sleep 900"' Enter
    type_keys Stopped C-z
    type_keys Killed 'kill -9 %1; fg' Enter
    type_keys 'ended with 3' 'exit 3' Enter
    expect 0 cancel run cancel "$run"
}

check_interrupt() {
    printf '%s\r\n' 'sleep 900' >>"$CHECKOUT/build.sh"
    open_console 'workflow run .github/workflows/ci.yml --cluster'
    wait_for "the trial" shows 1234567
    type_keys 'run cancelled' C-c
}

test_windows() {
    local packages
    mapfile -t packages < <(missing_packages git:git jq:jq openssl:openssl tmux:tmux)
    install_packages "${packages[@]}"
    find_binary
    docker image inspect troupe/busybox:local >/dev/null 2>&1 || scripts/base-image.sh
    scripts/dev/test-systems/wine-image.sh
    start_node
    create_repository
    start_wine "$1"
    check_without_cluster
    check_login
    check_runs_and_artifacts
    check_trial
    check_shell
    check_interrupt
    expect 0 'signed out' logout
}

[[ $# -gt 0 ]] || set -- windows-x64 macos-arm64 macos-x64
for platform in "$@"; do
    file=$(scripts/cross-build.sh "$platform" client troupe-client)
    say "passed: the program for $platform links"
    [[ $platform != windows-x64 ]] || test_windows "$file" </dev/null
done
