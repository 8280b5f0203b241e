#!/usr/bin/env bash
# Builds Troupe, starts a cluster of N nodes on this machine, pushes a commit to a demo repository, and
# follows its build. Needs only the base system and Rust. The exit code is that of the build.
#
#   scripts/cluster-up.sh [N]       1 to 7 nodes; default 3, or the size of the existing cluster
#
# Installs missing tools (Debian packages with apt-get, a Docker engine with scripts/dev/docker-up.sh), but not
# Rust: you choose how to install that. The nodes keep running after this script ends; scripts/cluster-down.sh
# stops them. If you run this script again, it starts only the nodes that are not running and pushes another
# commit.
#
# The first job for ubuntu-latest, ubuntu-24.04 or ubuntu-22.04 makes the cluster build its image. If the image
# troupe/runner:local exists (scripts/base-image.sh runner), such jobs get that one instead.
#
# Environment:
#   TROUPE_DEMO_DIR    directory for all data of the cluster (default target/cluster)
#   TROUPE_DEMO_PORT   first port, 1024 to 65400 (default 7070). Node N uses three ports, starting at this
#                      + 10 * (N - 1): HTTP, links between nodes, metrics. The demo repository uses + 100.
#                      All listen on 127.0.0.1.
#   TROUPE_DEMO_WAIT   seconds to wait for a leader, and for the push to become a run (default 60)
#   TROUPE_BIN         the troupe binary to start; without it, the script builds one
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
readonly ROOT PROGRAM=cluster-up
cd "$ROOT"
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh
# shellcheck source=scripts/lib/cluster.sh
source scripts/lib/cluster.sh
# shellcheck source=scripts/lib/target.sh
source scripts/lib/target.sh

readonly WAIT=${TROUPE_DEMO_WAIT:-60}
# Measured: a build from an empty target directory takes BUILD_MB, a cluster with some builds RUN_MB.
readonly BUILD_MB=3000 RUN_MB=300
NODES='' PORT='' TROUPE=''

# --- settings and existing state ----------------------------------------------------------------------------

# Refuses a directory with other contents, because cluster-down.sh --purge deletes the whole directory.
claim_directory() {
    [[ $DEMO != *[\'\":\\$'\n']* ]] || die "TROUPE_DEMO_DIR is $DEMO" \
        "to do: choose a path without quotes, colons, backslashes and line breaks:" \
        "       configuration files and Docker options contain it"
    if [[ -d $DEMO && ! -e $LOCK && -n $(ls -A "$DEMO") ]]; then
        die "$DEMO contains something other than a demo cluster" "to do: choose another TROUPE_DEMO_DIR"
    fi
    mkdir -p "$DEMO" || die "cannot create $DEMO" "to do: choose another TROUPE_DEMO_DIR"
}

# Each setting is the requested one, else that of the existing cluster, else the default.
read_settings() {
    local kept_nodes kept_port change="to do: scripts/cluster-down.sh --purge first, or choose another TROUPE_DEMO_DIR"
    [[ -z ${1:-} || $1 =~ ^[1-7]$ ]] || die "invalid number of nodes '$1'" "to do: choose 1 to 7"
    kept_nodes=$(setting nodes) kept_port=$(setting port)
    NODES=${1:-${kept_nodes:-3}}
    PORT=${TROUPE_DEMO_PORT:-${kept_port:-7070}}
    if ! [[ $PORT =~ ^[0-9]{4,5}$ ]] || ((PORT < 1024 || PORT > 65400)); then
        die "invalid TROUPE_DEMO_PORT '$PORT'" "to do: choose a number from 1024 to 65400"
    fi
    [[ -z $kept_nodes || $kept_nodes == "$NODES" ]] ||
        die "cannot start $NODES nodes: the cluster in $DEMO has $kept_nodes" "$change"
    [[ -z $kept_port || $kept_port == "$PORT" ]] ||
        die "cannot use first port $PORT: the cluster in $DEMO uses $kept_port" "$change"
    readonly NODES PORT
}

some_run() {
    local n
    for ((n = 1; n <= NODES; n++)); do ! node_pid "$n" >/dev/null || return 0; done
    return 1
}

all_run() {
    local n
    for ((n = 1; n <= NODES; n++)); do node_pid "$n" >/dev/null || return 1; done
}

# --- installing and building --------------------------------------------------------------------------------

install_missing() {
    local packages
    mapfile -t packages < <(
        missing_packages git:git curl:curl openssl:openssl jq:jq
        # cargo and other TLS clients read the trusted CAs from this file.
        [[ -e /etc/ssl/certs/ca-certificates.crt ]] || printf '%s\n' ca-certificates
        [[ -n ${TROUPE_BIN:-} ]] && exit
        missing_packages cc:gcc
        # gcc only recommends the C headers and libraries, and without them nothing links.
        [[ -e /usr/include/stdlib.h ]] || printf '%s\n' libc6-dev
    )
    install_packages "${packages[@]}"
    [[ -x $(git --exec-path)/git-daemon ]] || die "this git has no git-daemon" \
        "to do: install it with this system's package manager (usually the package git-daemon), then run this again"
    [[ -n ${TROUPE_BIN:-} ]] || find_rust
}

free_mb() { df -Pm "$1" | awk 'NR == 2 { print $4 }'; }

check_disk() {
    local need=$1 for_what=$2 free
    free=$(free_mb "$DEMO")
    ((free >= need)) || die "$for_what needs about $need MB, but the disk of $DEMO has only $free MB free" \
        "to do: free some space there, or set TROUPE_DEMO_DIR (and CARGO_TARGET_DIR) to directories on another disk"
}

bring_docker_up() { scripts/dev/docker-up.sh 9>&- && scripts/base-image.sh busybox; }

build() {
    if [[ -n ${TROUPE_BIN:-} ]]; then
        [[ -x $TROUPE_BIN ]] || die "TROUPE_BIN is not an executable file: $TROUPE_BIN"
        TROUPE=$(realpath "$TROUPE_BIN")
        return 0
    fi
    local target
    target=$(cargo metadata --no-deps --format-version 1 | jq -r .target_directory)
    [[ -x $target/debug/troupe ]] || check_disk $((BUILD_MB + RUN_MB)) "building Troupe"
    say "building Troupe; the first time this takes minutes"
    scripts/dev/library-cache.sh take 9>&- || say "continuing without the libraries of earlier clones"
    # The development build, with the features that the tests need: they reuse all of it. It also checks the
    # invariants of its state while it runs.
    cargo build "${SHARED_BUILD[@]:?}" 9>&- ||
        die "cargo could not build Troupe; its output is above"
    TROUPE=$target/debug/troupe
}

# --- nodes --------------------------------------------------------------------------------------------------

listens() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

# Prints the process that listens on a port.
listener() {
    local found=
    if on_path ss; then found=$(ss -Hltnp "sport = :$1" 2>/dev/null | sed -n 's/.*users:((\(.*\)))$/\1/p' | head -n 1); fi
    printf '%s' "${found:-a process that this user cannot see}"
}

# Fails if one of the ports is in use. Arguments: WHAT PORT...
need_ports() {
    local what=$1 port
    shift
    for port in "$@"; do
        ! listens "$port" || die "port $port, which $what needs, is used by $(listener "$port")" \
            "to do: stop that process, or choose other ports: TROUPE_DEMO_PORT=$((PORT + 1000)) scripts/cluster-up.sh" \
            "       (if another demo cluster uses it, also set a different TROUPE_DEMO_DIR)"
    done
}

# Runs before the build, so that a port in use is reported at once and not minutes later.
check_ports() {
    local n
    for ((n = 1; n <= NODES; n++)); do
        node_pid "$n" >/dev/null || need_ports "node-$n" "$(http_port "$n")" "$(cluster_port "$n")" "$(metrics_port "$n")"
    done
    daemon_pid >/dev/null || need_ports "the demo repository" "$(git_port)"
}

# Creates the certificates in a temporary directory and renames it, so that an interrupted start leaves either
# all of them or none.
make_certificates() {
    local n
    [[ ! -d $DEMO/pki ]] || return 0
    rm -rf "$DEMO/pki.new"
    "$TROUPE" ca init --dir "$DEMO/pki.new" >/dev/null
    for ((n = 1; n <= NODES; n++)); do
        "$TROUPE" ca issue "node-$n" --ca "$DEMO/pki.new" --out "$DEMO/pki.new" >/dev/null
    done
    mv "$DEMO/pki.new" "$DEMO/pki"
}

make_key() {
    [[ ! -s $DEMO/secrets.key ]] || return 0
    (umask 077 && openssl rand -base64 32 >"$DEMO/secrets.key")
}

# Each node offers its share of the machine, but at least as much as one workflow job requests.
cpu_share() { local share=$(($(nproc) * 1000 / NODES)); printf '%d' $((share > 1000 ? share : 1000)); }
memory_share() {
    awk -v nodes="$NODES" '/^MemTotal:/ { s = int($2 / 1024 * 3 / 4 / nodes); print (s > 1024 ? s : 1024) }' /proc/meminfo
}

write_config() {
    local n=$1 i image label labels='"linux"' images='' seeds=''
    for ((i = 1; i <= NODES; i++)); do seeds+="${seeds:+, }\"127.0.0.1:$(cluster_port "$i")\""; done
    # The demo repository needs no runner image, so the cluster builds one only when a job asks for it.
    for label in ubuntu-latest ubuntu-24.04 ubuntu-22.04; do
        image=troupe:$label
        if docker image inspect troupe/runner:local >/dev/null 2>&1; then image=troupe/runner:local; fi
        labels+=", \"$label\"" images+="${images:+, }\"$label\" = \"$image\""
    done
    cat >"$(node_dir "$n")/config.toml" <<END
# Written by scripts/cluster-up.sh; config/reference.toml lists every setting.
[node]
name = "node-$n"
data_dir = '$(node_dir "$n")/data'
cpu_millis = $(cpu_share)
memory_mib = $(memory_share)
slots = 2
labels = [$labels]

[http]
listen = "127.0.0.1:$(http_port "$n")"

[cluster]
listen = "127.0.0.1:$(cluster_port "$n")"
seeds = [$seeds]
bootstrap_expect = $NODES
ca = '$DEMO/pki/ca.pem'
cert = '$DEMO/pki/node-$n.pem'
key = '$DEMO/pki/node-$n-key.pem'

[secrets]
key_file = '$DEMO/secrets.key'

[metrics]
listen = "127.0.0.1:$(metrics_port "$n")"

[runner]
default_image = "troupe/busybox:local"
images = { $images }
END
}

start_node() {
    local n=$1 dir
    dir=$(node_dir "$n")
    mkdir -p "$dir"
    write_config "$n"
    spawn_node "$TROUPE" "$dir"
    say "node-$n started (pid $(<"$dir/pid"))"
}

# Checks only the pid: the process may still be the shell that is about to execute the node.
fail_if_dead() {
    local n
    for ((n = 1; n <= NODES; n++)); do
        kill -0 "$(<"$(node_dir "$n")/pid")" 2>/dev/null && continue
        say "last lines of $(node_dir "$n")/node.log:" >&2
        tail -n 15 "$(node_dir "$n")/node.log" >&2
        die "node-$n exited instead of starting; the end of its log is above" \
            "to do: fix the reported problem, then run this again"
    done
}

ready() {
    local n
    for ((n = 1; n <= NODES; n++)); do
        curl -s --fail --max-time 2 -o /dev/null "$(node_url "$n")/readyz" || return 1
    done
    token_file >/dev/null && leader >/dev/null
}

no_leader() {
    local n
    for ((n = 1; n <= NODES; n++)); do
        say "node-$n answers: $(curl -sS --max-time 2 "$(node_url "$n")/readyz" 2>&1 || true)" >&2
    done
    ! token_file >/dev/null || ask 1 status >&2 || true
    die "timed out after $WAIT s waiting until all $NODES nodes know a leader" \
        "to do: read $DEMO/node-*/node.log, or set TROUPE_DEMO_WAIT to wait longer" \
        "       if you do not need this cluster's data: scripts/cluster-down.sh --purge, then run this again"
}

wait_for_leader() {
    local deadline=$((SECONDS + WAIT))
    until ready; do
        fail_if_dead
        ((SECONDS < deadline)) || no_leader
        sleep 0.2
    done
    : >"$DEMO/started"
    say "all $NODES nodes are ready, node-$(leader) leads"
}

start_nodes() {
    local n
    if [[ -d $DEMO/pki && ! -e $DEMO/started ]]; then say "continuing an earlier start that did not finish"; fi
    printf 'nodes=%d\nport=%d\nbinary=%s\n' "$NODES" "$PORT" "$TROUPE" >"$SETTINGS"
    make_certificates
    make_key
    for ((n = 1; n <= NODES; n++)); do
        if node_pid "$n" >/dev/null; then say "node-$n is running (pid $(node_pid "$n"))"; else start_node "$n"; fi
    done
    wait_for_leader
}

# --- the demo repository ------------------------------------------------------------------------------------

# Runs git without user or system settings: no signing, no templates, no hooks except the one installed here.
plain_git() { GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_NOSYSTEM=1 git "$@"; }

make_bare() {
    if [[ ! -d $BARE ]]; then
        rm -rf "$DEMO/git.new"
        plain_git init -q --bare -b main "$DEMO/git.new"
        # A core.hooksPath in the user's settings would disable the hook. Fetching commits by id works as on
        # forges.
        plain_git -C "$DEMO/git.new" config core.hooksPath "$BARE/hooks"
        plain_git -C "$DEMO/git.new" config uploadpack.allowAnySHA1InWant true
        mkdir -p "$DEMO/git"
        mv "$DEMO/git.new" "$BARE"
    fi
    mkdir -p "$BARE/hooks"
    printf '#!/usr/bin/env bash\nexport TROUPE_DEMO_DIR=%q\nexec %q\n' "$DEMO" "$ROOT/scripts/lib/post-receive.sh" \
        >"$BARE/hooks/post-receive"
    chmod +x "$BARE/hooks/post-receive"
}

make_working_copy() {
    [[ ! -d $DEMO/demo ]] || return 0
    rm -rf "$DEMO/demo.new"
    plain_git init -q -b main "$DEMO/demo.new"
    cp -R config/demo/. "$DEMO/demo.new/"
    # Commands in the working copy find the repository by the URL that the cluster knows.
    plain_git -C "$DEMO/demo.new" remote add origin "$(clone_url)"
    plain_git -C "$DEMO/demo.new" remote set-url --push origin "$BARE"
    plain_git -C "$DEMO/demo.new" config branch.main.remote origin
    plain_git -C "$DEMO/demo.new" config branch.main.merge refs/heads/main
    plain_git -C "$DEMO/demo.new" config user.name "$(id -un)"
    plain_git -C "$DEMO/demo.new" config user.email "$(id -un)@localhost"
    plain_git -C "$DEMO/demo.new" add -A
    plain_git -C "$DEMO/demo.new" commit -q -m "Roman numerals"
    mv "$DEMO/demo.new" "$DEMO/demo"
}

# Serves this one directory, read-only, on the loopback interface only.
serve_repository() {
    local deadline=$((SECONDS + 10)) pid
    if daemon_pid >/dev/null; then return 0; fi
    GIT_CONFIG_GLOBAL=/dev/null setsid "$(git --exec-path)/git-daemon" --reuseaddr --listen=127.0.0.1 "--port=$(git_port)" \
        --export-all "--base-path=$DEMO/git" --forbid-override=receive-pack --informative-errors "$DEMO/git" \
        >>"$DEMO/git-daemon.log" 2>&1 </dev/null 9>&- &
    pid=$!
    printf '%s\n' "$pid" >"$DEMO/git-daemon.pid"
    until plain_git ls-remote -q "$(clone_url)" >/dev/null 2>&1; do
        if ! kill -0 "$pid" 2>/dev/null || ((SECONDS >= deadline)); then
            tail -n 15 "$DEMO/git-daemon.log" >&2
            die "git daemon failed to serve $(clone_url); the end of its log is above"
        fi
        sleep 0.1
    done
}

# Waits until every node knows the repository, because the webhook may go to any of them.
register_repository() {
    local n deadline=$((SECONDS + WAIT))
    if [[ ! -s $DEMO/webhook-secret ]]; then
        (umask 077 && openssl rand -hex 24 >"$DEMO/webhook-secret")
    fi
    TROUPE_WEBHOOK_SECRET=$(<"$DEMO/webhook-secret") ask 1 repo add "$REPO" "$(clone_url)" >/dev/null
    for ((n = 1; n <= NODES; n++)); do
        until get "$n" "/v1/repos/$REPO" >/dev/null 2>&1; do
            ((SECONDS < deadline)) || die "timed out after $WAIT s waiting until node-$n knows the repository registered at node-1"
            sleep 0.1
        done
    done
}

prepare_repository() {
    make_bare
    make_working_copy
    serve_repository
    register_repository
    say "repository $REPO is at $(clone_url), with a working copy in $DEMO/demo"
}

# --- a push and its build -----------------------------------------------------------------------------------

COMMIT='' RUN='' HOOKED=''

push() {
    local copy=$DEMO/demo result
    if plain_git -C "$copy" diff --quiet origin/main main 2>/dev/null; then
        plain_git -C "$copy" commit -q --allow-empty --only -m "push at $(date -u +%H:%M:%S) UTC"
    fi
    COMMIT=$(plain_git -C "$copy" rev-parse main)
    say "pushing ${COMMIT:0:12}"
    plain_git -C "$copy" push -q origin main || die "git push failed; its output is above"
    result=$DEMO/deliveries/$COMMIT
    [[ -s $result ]] || die "the hook of $BARE wrote no result; its output is above"
    [[ $(jq -r .code "$result") == 2* ]] || die "no node accepted the webhook; the hook's output is above"
    HOOKED=$(jq -r .node "$result")
    say "node-$HOOKED ($(jq -r .role "$result")) accepted the webhook, node-$(leader) leads"
}

# A delivery becomes runs once a node has read the commit's workflows.
wait_for_run() {
    local deadline=$((SECONDS + WAIT)) delivery state='{}'
    delivery=$(jq -r .answer.delivery "$DEMO/deliveries/$COMMIT")
    until [[ $(jq -r .state <<<"$state") == expanded ]]; do
        ((SECONDS < deadline)) || die "timed out after $WAIT s waiting for the push to become a run: $(jq -r '"\(.state) \(.reason)"' <<<"$state")" \
            "to do: read $DEMO/node-*/node.log"
        sleep 0.1
        state=$(get "$HOOKED" "/v1/deliveries/$delivery" || printf '{}')
    done
    RUN=$(jq -r '.runs[0] // empty' <<<"$state")
    [[ -n $RUN ]] || die "no workflow of ${COMMIT:0:12} runs on this push" "to do: check $DEMO/demo/.troupe/workflows"
}

# Follows the run from a node that did not accept the webhook, to show that every node serves all logs.
follow() {
    local from=$NODES status=0 key outcome node
    if ((from == HOOKED && NODES > 1)); then from=$((NODES - 1)); fi
    say "following run $RUN from node-$from:"
    ask "$from" --addr "$(urls_from "$from")" logs "$RUN" --follow || status=$?
    while IFS=$'\t' read -r key outcome node; do
        say "$(printf 'job %-10s %-10s on %s' "$key" "$outcome" "$(node_name "$node")")"
    done < <(ask "$from" run show "$RUN" --json | jq -r '.jobs[] | [.key, .outcome // .state, .node // "no node"] | @tsv')
    return "$status"
}

BUILD=0
build_commit() {
    push
    wait_for_run
    follow || BUILD=$?
}

# --- main ---------------------------------------------------------------------------------------------------

print_summary() {
    local n token
    token=$(token_file)
    for ((n = 1; n <= NODES; n++)); do
        say "node-$n   $(node_url "$n")   metrics http://127.0.0.1:$(metrics_port "$n")/metrics   pid $(node_pid "$n" || printf none)"
    done
    cat <<END

Open the build in a browser (this link signs you in once; \`troupe ui\` prints another):
  $(ask "$(leader || printf 1)" ui "$RUN")

What to try next:
  export TROUPE_ADDR=$(urls_from 1) TROUPE_TOKEN=\$(cat $token)
  export PATH=$(dirname "$TROUPE"):\$PATH

  troupe top; troupe runs; troupe run show $RUN
  troupe submit --image troupe/busybox:local 'echo hello from \$(hostname)'
  (cd $DEMO/demo && git commit --allow-empty -m again && git push)      # or scripts/cluster-up.sh again
  kill -9 $(node_pid "$(leader || printf 1)" || printf PID)      # kill the leader during a build: the build continues; cluster-up.sh restarts the node
  scripts/cluster-down.sh [--purge]
END
}

finish() {
    local status=$?
    trap - EXIT
    print_times
    if [[ $PHASE == finished && $status -eq 0 ]]; then
        say "the build passed, after $SECONDS s"
    elif [[ $PHASE == finished ]]; then
        say "the build failed (status $status), after $SECONDS s"
    else
        say "failed or interrupted in '$PHASE', after $SECONDS s"
        ! some_run || say "some nodes are still running; stop them with scripts/cluster-down.sh"
    fi
}

main() {
    case ${1:-} in -h | --help) usage; return 0 ;; esac
    [[ $# -le 1 ]] || die "expected at most one argument, the number of nodes" "to do: scripts/cluster-up.sh --help"
    claim_directory
    lock_cluster
    read_settings "$@"
    check_ports
    check_disk "$RUN_MB" "a cluster"
    # A git hook or a shell in another repository may have set these variables.
    # shellcheck disable=SC2046
    unset $(git rev-parse --local-env-vars 2>/dev/null || true)
    trap finish EXIT
    phase "install missing tools" install_missing
    phase "docker and base image" bring_docker_up
    TROUPE=$(setting binary)
    if all_run && [[ -x $TROUPE ]]; then
        say "all $NODES nodes are running; to build Troupe again, run scripts/cluster-down.sh first"
    else
        phase "build Troupe" build
    fi
    phase "start the nodes" start_nodes
    phase "demo repository" prepare_repository
    unlock_cluster
    phase "push and build" build_commit
    print_summary
    PHASE=finished
    return "$BUILD"
}

main "$@"
