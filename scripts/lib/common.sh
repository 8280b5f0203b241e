# shellcheck shell=bash
# Functions shared by the scripts: printing messages, installing missing packages, starting nodes, reporting
# the time of each phase.
#
# Source this; do not run it. The caller sets PROGRAM, the name at the start of each message.

say() { printf '%s: %s\n' "$PROGRAM" "$*"; }

# Prints the comment at the top of the script. The PROGRAM bench-NAME is scripts/bench/NAME.sh.
usage() { sed -n '2,/^set /{/^set /d;s/^# \{0,1\}//;p}' "$ROOT/scripts/${PROGRAM/#bench-/bench/}.sh"; }

# Prints an error and exits. Arguments: ERROR [WHAT TO DO, one argument per line]...
die() {
    printf '%s: error: %s\n' "$PROGRAM" "$1" >&2
    local line
    for line in "${@:2}"; do
        printf '%*s  %s\n' "${#PROGRAM}" '' "$line" >&2
    done
    exit 1
}

# On some systems an ordinary user's PATH does not include dockerd, iptables and ss.
PATH=$PATH:/usr/sbin:/sbin

# Services may run a build without HOME.
: "${HOME:=$(getent passwd "$(id -u)" | cut -d : -f 6)}"
export HOME

on_path() { command -v "$1" >/dev/null 2>&1; }

# Prints the packages of all commands that are missing. Arguments: COMMAND:PACKAGE...
missing_packages() {
    local pair
    for pair in "$@"; do
        on_path "${pair%%:*}" || printf '%s\n' "${pair#*:}"
    done
}

# Installs Debian packages. Does nothing without arguments.
install_packages() {
    local out
    [[ $# -gt 0 ]] || return 0
    on_path apt-get || die "cannot install missing packages without apt-get: $* (names of Debian packages)" \
        "to do: install them with this system's package manager, then run this again"
    [[ $(id -u) -eq 0 ]] || die "cannot install missing packages as $(id -un), because that needs root: $*" \
        "to do: sudo apt-get install --no-install-recommends $*"
    say "installing $* with apt-get"
    out=$(mktemp)
    if ! { apt-get update -q && DEBIAN_FRONTEND=noninteractive \
        apt-get install -q -y --no-install-recommends "$@"; } >"$out" 2>&1 </dev/null; then
        tail -n 20 "$out" >&2
        rm -f "$out"
        die "apt-get could not install $*; the end of its output is above" \
            "to do: check that the package source can be reached and that /etc/apt is correct, then run this again"
    fi
    rm -f "$out"
}

# Adds cargo to PATH if necessary. The working directory must be the root of the repository.
find_rust() {
    # rustup installs cargo here, but some shells never read its env file (CI jobs, sudo).
    if ! on_path cargo && [[ -x $HOME/.cargo/bin/cargo ]]; then PATH=$HOME/.cargo/bin:$PATH; fi
    on_path cargo || die "cannot find cargo on the PATH or in $HOME/.cargo/bin" \
        "to do: install Rust $(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml) or newer with rustup:" \
        "         curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh -s -- -y --profile minimal" \
        "       then run this again; you do not need a new shell"
}

# Starts a node that outlives this script. DIR has its config.toml, and gets its node.log and pid. The node does not
# inherit descriptor 9, on which scripts hold their lock. Arguments: BINARY DIR
spawn_node() {
    setsid "$1" node --config "$2/config.toml" >>"$2/node.log" 2>&1 </dev/null 9>&- &
    printf '%s\n' $! >"$2/pid"
}

# Runs a phase and records its time. Arguments: NAME COMMAND...
#
# PHASE is the name of the running phase. The script sets it to "finished" after the last one. The exit status
# is not enough to tell whether the script finished, because a script that is stopped by a signal exits with
# the status of its last command.
TIMES=() PHASE=start
phase() {
    local name=$1 start=$SECONDS
    shift
    # shellcheck disable=SC2034  # The scripts that source this read it.
    PHASE=$name
    "$@"
    TIMES+=("$(printf '%-24s %4d s' "$name" $((SECONDS - start)))")
}

print_times() {
    local line
    for line in "${TIMES[@]}"; do printf '%s:   %s\n' "$PROGRAM" "$line"; done
}

# Installs Python packages once, in the build cache. Sets VENV to their folder. Arguments: NAME REQUIREMENTS_FILE
install_python_packages() {
    local cache=${TROUPE_BUILD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/troupe}
    mkdir -p "$cache"
    python3 -c 'import ensurepip' 2>/dev/null || install_packages python3-venv
    VENV=$(realpath "$cache")/$1-$(python3 --version | cat - "$2" | sha256sum | cut -c 1-16)
    {
        flock 9
        [[ ! -e $VENV/installed ]] || return 0
        python3 -m venv --clear "$VENV"
        "$VENV/bin/pip" install --quiet --disable-pip-version-check --no-compile --only-binary :all: \
            --requirement "$2" || die "cannot install $1; the reason is above"
        touch "$VENV/installed"
    } 9>"$VENV.lock"
}
