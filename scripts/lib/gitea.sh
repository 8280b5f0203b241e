# shellcheck shell=bash
# Functions for tests with a real Gitea from conda-forge, in a network namespace that has only loopback.
#
# Source this after common.sh; do not run it. The caller sets ROOT. Needs root and micromamba.

# shellcheck source=scripts/lib/namespace.sh
source "$ROOT/scripts/lib/namespace.sh"

readonly LOGIN=team:a-password GITEA=$BUILD_CACHE/gitea
FORGE=http://127.0.0.1:3000

# Calls Gitea as its administrator. Arguments: METHOD PATH [JSON]
api() {
    curl --silent --show-error --fail-with-body --user "$LOGIN" -X "$1" -H 'Content-Type: application/json' \
        ${3:+--data "$3"} "$FORGE/api/v1/$2"
}

# Starts Gitea in the working directory, with the settings in app.ini.
run_gitea() {
    # It refuses to run as root.
    local gitea=(unshare --user --map-user=65534 --map-group=65534 "$GITEA/bin/gitea" --work-path "$PWD/gitea" --config "$PWD/app.ini")
    "${gitea[@]}" migrate >gitea.log || die "cannot set up Gitea" "$(tail gitea.log)"
    "${gitea[@]}" admin user create --admin --username team --password "${LOGIN#*:}" --email team@example.com >>gitea.log
    "${gitea[@]}" web >>gitea.log 2>&1 &
    wait_for Gitea api GET user
}

# Starts Gitea on loopback. Only for a script that run_in_namespace has started.
start_gitea() {
    ip link set lo up
    printf '%s\n' 'RUN_USER = nobody' '[server]' 'HTTP_ADDR = 127.0.0.1' "ROOT_URL = $FORGE" 'DISABLE_SSH = true' '[database]' 'DB_TYPE = sqlite3' \
        '[security]' 'INSTALL_LOCK = true' '[webhook]' 'ALLOWED_HOST_LIST = loopback' '[actions]' 'ENABLED = false' >app.ini
    run_gitea
}

install_gitea() {
    [[ -x $GITEA/bin/gitea ]] || micromamba create -q -y -p "$GITEA" -c conda-forge gitea || die "cannot install Gitea with micromamba"
}

# Installs Gitea if necessary, and calls run_isolated. Arguments: SCRIPT
run_in_namespace() {
    install_gitea
    run_isolated "$1"
}
