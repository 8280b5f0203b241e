# shellcheck shell=bash
# Functions for tests in a network namespace that has only loopback.
#
# Source this after common.sh; do not run it. The caller sets ROOT. Needs root.

# shellcheck source=scripts/lib/target.sh
source "$ROOT/scripts/lib/target.sh"

readonly BUILD_CACHE=${TROUPE_BUILD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/troupe}

# Arguments: WHAT COMMAND...
wait_for() {
    local deadline=$((SECONDS + 120))
    until "${@:2}" >last 2>&1; do
        ((SECONDS < deadline)) || die "timed out waiting for $1" "$(cat last)" "$(tail ./*.log)"
        sleep 0.2
    done
}

# Builds TROUPE_BIN if necessary. Then runs a script in a temporary directory and in new
# namespaces, with the argument --inside. Arguments: SCRIPT [OPTION OF UNSHARE]...
run_isolated() {
    local work
    find_binary
    work=$(mktemp -d)
    # shellcheck disable=SC2064
    trap "rm -rf '$work'" EXIT
    # All processes end with the first one of the namespace.
    TROUPE_BIN=$TROUPE_BIN TROUPE_BUILD_CACHE=$BUILD_CACHE HOME=$work TMPDIR=$work \
        unshare --net --pid --fork --kill-child --mount-proc --wd "$work" "${@:2}" "$1" --inside
}

# Whether run_isolated has started this script. Arguments: those of the script
is_in_namespace() { [[ ${1:-} == --inside && $$ -eq 1 ]]; }
