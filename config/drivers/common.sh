# shellcheck shell=bash
# What the shipped drivers share: SSH, and the agent on a machine (docs/operations/drivers.md).
#
# A driver sets DRIVER, reads its options, and calls `dispatch`. It defines the five actions as functions, and
# `in_machine LINE`, which gives a line to the shell of the machine.

die() {
    say "$1"
    exit 2
}

say() { printf '%s: %s\n' "$DRIVER" "${1#"$DRIVER: "}" >&2; }

# Also prints the usage from the start of the driver's file.
refuse_arguments() {
    say "$1; the options of troupe join go before --, and these after it:"
    sed -n 's/ ACTION$//; s/^#   / /p' "$0" >&2
    exit 2
}

# Calls the action. Arguments: what is left of the command line
dispatch() {
    [[ $# -eq 1 && $1 =~ ^(setup|create|connect|list|delete)$ ]] ||
        refuse_arguments "the last option lacks its value, or the action is missing"
    : "${TROUPE_STATE:?}" "${TROUPE_AGENTS:?}"
    umask 077
    mkdir -p "$TROUPE_STATE"
    if [[ $1 =~ ^(create|connect|delete)$ ]]; then
        [[ ${TROUPE_MACHINE:-} =~ ^[a-z0-9-]+$ ]] || die "expected the name of a machine in TROUPE_MACHINE"
    fi
    "$1"
}

# Keeps `delete` from overtaking a `create` that a killed node has left running. What must outlive the call closes 9.
lock_machine() {
    mkdir -p "$TROUPE_STATE/locks"
    exec 9>"$TROUPE_STATE/locks/$TROUPE_MACHINE"
    flock 9
    trap 'rm -f "$TROUPE_STATE/locks/$TROUPE_MACHINE"' EXIT
}

# Tells the node that it need not try to connect again.
report_gone() { printf 'troupe-agent gone\n'; }

# Quotes each argument for sh. The result is also one word in csh and fish, if it has no line break, ! or \.
quote() {
    local word
    for word in "$@"; do printf "'%s' " "${word//\'/\'\"\'\"\'}"; done
}

# --- SSH ----------------------------------------------------------------------------------------------------

HOST='' KEY='' HOST_KEY='' SSH_OPTIONS=()
# Goes before ssh, if the host is in another network namespace.
ENTER=()

# Takes an option of SSH or the host, and sets TAKEN to the number of its words. Arguments: the rest of the command line
# shellcheck disable=SC2034  # The drivers read TAKEN.
take_ssh_argument() {
    TAKEN=2
    case $1 in
    --port) SSH_OPTIONS+=(-o "Port=$2") ;;
    --key) KEY=$2 ;;
    --host-key) HOST_KEY=$2 ;;
    --option) SSH_OPTIONS+=(-o "$2") ;;
    -*) refuse_arguments "unknown option $1" ;;
    *)
        [[ -z $HOST ]] || die "expected one host, but found $HOST and $1"
        HOST=$1 TAKEN=1
        ;;
    esac
}

own_key() { printf '%s\n' "${KEY:-$TROUPE_STATE/key}"; }

create_own_key() {
    if [[ -n $KEY ]]; then
        [[ $KEY == /* ]] || die "give the absolute path of the key $KEY"
        [[ -r $KEY ]] || die "cannot read the key $KEY"
    elif [[ ! -e $TROUPE_STATE/key ]]; then
        ssh-keygen -q -t ed25519 -N '' -C "troupe@$(uname -n):${TROUPE_STATE%/driver/state}" -f "$TROUPE_STATE/key"
    fi
}

# Sets LOGIN to the options with which the node logs in: its own key alone, and only to the pinned host.
login_as_node() {
    LOGIN=(-F /dev/null "${SSH_OPTIONS[@]}" -o BatchMode=yes -o IdentitiesOnly=yes -o IdentityAgent=none
        -i "$(own_key)" -o StrictHostKeyChecking=yes -o "UserKnownHostsFile=\"$TROUPE_STATE/known_hosts\""
        -o GlobalKnownHostsFile=/dev/null -o UpdateHostKeys=no -o LogLevel=error -o ConnectTimeout=15
        -o ServerAliveInterval=10 -o ServerAliveCountMax=6)
}

# Sets LOGIN to the options with which the administrator logs in, with their own keys or a password.
login_as_administrator() {
    LOGIN=(-F /dev/null "${SSH_OPTIONS[@]}" -o StrictHostKeyChecking=yes -o ConnectTimeout=15
        -o "UserKnownHostsFile=\"$TROUPE_STATE/known_hosts\"" -o GlobalKnownHostsFile=/dev/null
        -o ControlMaster=auto -o ControlPersist=10 -o "ControlPath=$(mktemp -d)/login")
}

# Gives a line to the host's login shell.
on_host() { "${ENTER[@]}" ssh "${LOGIN[@]}" -T -- "$HOST" "$1"; }

# Runs a script with sh, whatever the login shell is. Arguments: SCRIPT [ARGUMENT]...
script_on_host() { on_host "$(quote sh -ec "${1//$'\n'/ }" sh "${@:2}")"; }

# Arguments: what ssh has said
refuse_changed_key() {
    [[ $1 != *'Host key verification failed'* ]] ||
        die "the key of $HOST has changed; if that is right, delete $TROUPE_STATE/known_hosts and run \`troupe driver test\`"
}

# Trusts the key that the host shows first, unless --host-key names another.
pin_host_key() {
    local pinned=$TROUPE_STATE/known_hosts said found
    [[ -n $HOST ]] || die "expected USER@HOST"
    touch "$pinned" && cp "$pinned" "$pinned.new"
    # Without a way to log in, this only exchanges keys.
    said=$(ssh -v -F /dev/null "${SSH_OPTIONS[@]}" -o StrictHostKeyChecking=accept-new -o "UserKnownHostsFile=\"$pinned.new\"" \
        -o GlobalKnownHostsFile=/dev/null -o BatchMode=yes -o PreferredAuthentications=none -o ConnectTimeout=15 \
        -T -- "$HOST" exit 2>&1 </dev/null | tr -d '\r') || true
    refuse_changed_key "$said"
    # The key of a jump host comes first.
    found=$(sed -n 's/^debug1: Server host [a-z]*: [^ ]* \([^ ,]*\).*/\1/p' <<<"$said" | tail -n 1)
    [[ -n $found && -s $pinned.new ]] || die "cannot reach $HOST: $(grep -v '^debug' <<<"$said" | tail -n 1)"
    [[ -z $HOST_KEY || $found == "$HOST_KEY" ]] ||
        die "$HOST has the key $found, not $HOST_KEY; --host-key takes that of type ED25519 if the host has one"
    mv "$pinned.new" "$pinned"
    say "pinned the key of $HOST: $found"
}

# Pins the host, and lets the node's key log in. Arguments: COMMAND that adds the key on its standard input
set_up_login() {
    pin_host_key
    create_own_key
    login_as_node
    on_host exit 2>/dev/null </dev/null && return 0
    [[ -z $KEY ]] || { on_host exit </dev/null || die "$HOST does not accept the key $KEY"; }
    say "adding this node's key to $HOST, with your own key or password"
    login_as_administrator
    on_host exit </dev/null ||
        die "cannot log in to $HOST; give --key FILE, or add this line to its authorized_keys: $(cat "$TROUPE_STATE/key.pub")"
    "$@" <"$TROUPE_STATE/key.pub" || die "cannot add this node's key to $HOST"
    login_as_node
    on_host exit </dev/null || die "$HOST does not accept the key that was added to its authorized_keys"
}

# shellcheck disable=SC2016  # The host expands it.
add_key_on_unix() { script_on_host 'umask 077; mkdir -p "$HOME/.ssh"; { echo; cat; } >>"$HOME/.ssh/authorized_keys"'; }

# --- the agent ----------------------------------------------------------------------------------------------

# The agent's directory on the machine. A relative one is below the home directory, where a login begins.
DIRECTORY=troupe
# Such as macos-arm64.
PLATFORM=''

set_directory() {
    # The line that starts the agent must mean the same to sh, cmd and PowerShell.
    [[ $1 =~ ^[A-Za-z0-9_./:\\-]+$ ]] || die "--directory may have only letters, digits and _ . / : \\ -"
    DIRECTORY=${1//\\//}
    DIRECTORY=${DIRECTORY%/}
}

detect_platform() {
    local answer system architecture
    answer=$(in_machine 'uname -sm' 2>/dev/null </dev/null | tr -d '\r' | tail -n 1) || true
    # A login script may print words of its own first.
    if [[ $answer =~ (Linux|Darwin|FreeBSD)\ ([^ ]+)$ ]]; then
        system=${BASH_REMATCH[1],,} architecture=${BASH_REMATCH[2]}
        system=${system/darwin/macos}
    elif [[ $(in_machine 'cmd /c set PROCESSOR_ARCHITECTURE' 2>&1 </dev/null) == *PROCESSOR_ARCHITECTURE=* ]]; then
        # Windows on Arm runs this agent too.
        system=windows architecture=x86_64
    elif [[ $answer =~ MINGW|MSYS|CYGWIN ]]; then
        die "set DefaultShell of the machine's sshd to cmd or PowerShell"
    else
        die "there is no agent for a machine that answers '$answer' to uname -sm"
    fi
    case $architecture in
    x86_64 | amd64) PLATFORM=$system-x64 ;;
    aarch64 | arm64) PLATFORM=$system-arm64 ;;
    *) die "there is no agent for $system on $architecture" ;;
    esac
}

# Sets AGENT_FILE to the agent on this node, and AGENT to its path on the machine. Each version has a name of its own, so
# that a running one is never replaced.
choose_agent() {
    local ending=''
    [[ $PLATFORM != windows-* ]] || ending=.exe
    AGENT_FILE=$TROUPE_AGENTS/troupe-agent-$PLATFORM$ending
    [[ -r $AGENT_FILE ]] ||
        die "this node has no agent for $PLATFORM; put troupe-agent-$PLATFORM$ending of the release into driver.agents"
    AGENT=$DIRECTORY/agent-$(cksum <"$AGENT_FILE" | cut -d ' ' -f 1)$ending
    [[ $AGENT == /* || $AGENT == ?:/* ]] || AGENT=./$AGENT
}

# Prints the line that runs the agent. Arguments: WORD...
agent_line() {
    if [[ $PLATFORM == windows-* ]]; then printf '%s agent %s\n' "${AGENT//\//\\}" "$*"; else printf '%s agent %s\n' "$AGENT" "$*"; fi
}

copy_agent() {
    local new=$AGENT.$$ remote said
    if [[ $PLATFORM != windows-* ]]; then
        in_machine "$(quote sh -ec "mkdir -p $DIRECTORY; cat >$new; chmod 755 $new; mv $new $AGENT")" <"$AGENT_FILE"
        return
    fi
    # The shells of Windows cannot take a file as their input. sftp writes C:/a as /C:/a.
    remote=$([[ $DIRECTORY == ?:/* ]] && printf /)$DIRECTORY
    said=$(printf '%s\n' "-mkdir $remote" "put \"$AGENT_FILE\" $remote/${new##*/}" \
        "-rename $remote/${new##*/} $remote/${AGENT##*/}" "-rm $remote/${new##*/}" |
        "${ENTER[@]}" sftp "${LOGIN[@]}" -o BatchMode=no -q -b - -- "$HOST" 2>&1 >/dev/null) || { say "$said" && false; }
}

# Starts the agent of a new machine, with the PATH that the user has at a terminal. Arguments: [LAST COMMAND]...
start_agent() {
    local line
    line=$(agent_line create "$TROUPE_MACHINE" "$@")
    # csh takes -l only alone, and the sh of FreeBSD not at all.
    # shellcheck disable=SC2016  # The machine expands it.
    local login='line="cd \"$PWD\" && exec $1";
        case ${SHELL:-} in
        */bash | */zsh | */fish) exec "$SHELL" -lc "$line" ;;
        *csh) echo "$line" | "$SHELL" -l ;;
        *) for file in /etc/profile "$HOME/.profile"; do if [ -r "$file" ]; then . "$file"; fi; done; eval "$line" ;;
        esac'
    [[ $PLATFORM == windows-* ]] || line=$(quote sh -c "${login//$'\n'/ }" sh "$line")
    in_machine "$line" </dev/null >&2
}
