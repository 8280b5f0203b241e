# shellcheck shell=bash
# Functions for tests with a real Gitea from conda-forge, in a network namespace that has only loopback.
#
# Source this after common.sh; do not run it. The caller sets ROOT. Needs root and micromamba.

readonly FORGE=http://127.0.0.1:3000 LOGIN=team:a-password
readonly BUILD_CACHE=${TROUPE_BUILD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/troupe}
readonly GITEA=$BUILD_CACHE/gitea

# Calls Gitea as its administrator. Arguments: METHOD PATH [JSON]
api() {
    curl --silent --show-error --fail-with-body --user "$LOGIN" -X "$1" -H 'Content-Type: application/json' \
        ${3:+--data "$3"} "$FORGE/api/v1/$2"
}

# Arguments: WHAT COMMAND...
wait_for() {
    local deadline=$((SECONDS + 120))
    until "${@:2}" >last 2>&1; do
        ((SECONDS < deadline)) || die "timed out waiting for $1" "$(cat last)" "$(tail ./*.log)"
        sleep 0.2
    done
}

# Starts Gitea in the working directory. Only for a script that run_in_namespace has started.
start_gitea() {
    # It refuses to run as root.
    local gitea=(unshare --user --map-user=65534 --map-group=65534 "$GITEA/bin/gitea" --work-path "$PWD/gitea" --config "$PWD/app.ini")
    ip link set lo up
    printf '%s\n' 'RUN_USER = nobody' '[server]' 'HTTP_ADDR = 127.0.0.1' "ROOT_URL = $FORGE" 'DISABLE_SSH = true' '[database]' 'DB_TYPE = sqlite3' \
        '[security]' 'INSTALL_LOCK = true' '[webhook]' 'ALLOWED_HOST_LIST = loopback' '[actions]' 'ENABLED = false' >app.ini
    "${gitea[@]}" migrate >gitea.log || die "cannot set up Gitea" "$(tail gitea.log)"
    "${gitea[@]}" admin user create --admin --username team --password "${LOGIN#*:}" --email team@example.com >>gitea.log
    "${gitea[@]}" web >>gitea.log 2>&1 &
    wait_for Gitea api GET user
}

# Installs Gitea and builds TROUPE_BIN if necessary. Then runs a script in a temporary directory and in new
# namespaces, with the argument --inside. Arguments: SCRIPT
run_in_namespace() {
    local work
    [[ -x $GITEA/bin/gitea ]] || micromamba create -q -y -p "$GITEA" -c conda-forge gitea || die "cannot install Gitea with micromamba"
    if [[ -z ${TROUPE_BIN:-} ]]; then
        (cd "$ROOT" && cargo build --locked -p node)
        TROUPE_BIN=${CARGO_TARGET_DIR:-$ROOT/target}/debug/troupe
    fi
    work=$(mktemp -d)
    # shellcheck disable=SC2064
    trap "rm -rf '$work'" EXIT
    # All processes end with the first one of the namespace.
    TROUPE_BIN=$(realpath "$TROUPE_BIN") TROUPE_BUILD_CACHE=$BUILD_CACHE HOME=$work TMPDIR=$work \
        unshare --net --pid --fork --kill-child --mount-proc --wd "$work" "$1" --inside
}

# Whether run_in_namespace has started this script. Arguments: those of the script
is_in_namespace() { [[ ${1:-} == --inside && $$ -eq 1 ]]; }
