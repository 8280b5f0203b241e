# shellcheck shell=bash
# Prints the lines that a node reads from the build: steps, missing tools and the cause of a failure.
#
# Source this; do not run it.
set -Eeuo pipefail

readonly MISSING=/etc/troupe/missing
# The output of the last command that `capture` ran.
OUTPUT=
# Node.js has a list of CAs of its own.
[[ ! -s private-cas.pem ]] || export NODE_EXTRA_CA_CERTS=$PWD/private-cas.pem

step() {
    STEP=$1
    printf 'troupe: step: %s\n' "$1"
}

# Begins a step that only the image with all tools has. Ends the script for the other image.
step_for_all_tools() {
    case $TOOLS in
        all) step "$1" ;;
        few) step "$1 (left out)" && exit 0 ;;
        *) fail "TOOLS is '$TOOLS', but must be all or few" ;;
    esac
}

# Arguments: NAME CAUSE
missing() {
    printf 'troupe: missing: %s: %s\n' "$1" "$2"
    printf '%s: %s\n' "$1" "$2" >>"$MISSING"
}

fail() {
    printf 'troupe: error: %s\n' "$1"
    exit 1
}

# Runs a command and keeps its output in OUTPUT, not in a file, which a full disk would lose. A full disk ends the
# build even if the command is optional: everything after it would be missing too.
capture() {
    OUTPUT=$("$@" 2>&1 </dev/null) && return 0
    fail_if_disk_is_full
    return 1
}

fail_if_disk_is_full() {
    local free_kib
    free_kib=$(df --output=avail / | tail -n 1)
    if ((free_kib < 10240)) || grep -qiE 'No space left on device|enough free space|quota exceeded' <<<"$OUTPUT"; then
        fail "the disk of the Docker engine is full ($((free_kib / 1024)) MiB free) while $STEP"
    fi
}

# Prints the first line of OUTPUT that matches a pattern, or else its last line.
output_line() {
    { grep -m 1 -iE "$1" <<<"$OUTPUT" || tail -n 1 <<<"$OUTPUT"; } | tr -s '\r\t ' ' ' | sed 's/^ //; s/ $//'
}

# Arguments: STATUS COMMAND
fail_unexpectedly() {
    # The shell that started a subshell reports its failure.
    ((BASH_SUBSHELL == 0)) || exit "$1"
    fail_if_disk_is_full
    fail "\`${2%%$'\n'*}\` ended with status $1 while $STEP"
}
trap 'fail_unexpectedly $? "$BASH_COMMAND"' ERR

# One stream keeps the error the last line.
exec 2>&1
STEP=starting
