# shellcheck shell=bash
# Functions for tests that install the Debian package on hosts.
#
# A host has its own network, mounts, name and Docker engine, and no route out. A script stands in for systemctl, and
# runs the commands of the package's unit.
#
# Source this after common.sh; do not run it. The caller sets ROOT, and traps EXIT with `finish`. Needs root.

WORK=$(mktemp -d)
readonly WORK
HOSTS=()

# Arguments: [EXIT-STATUS]
finish() {
    local status=${1:-$?}
    [[ $status -eq 0 ]] || tail -n 15 "$WORK"/*/log >&2 || true
    kill "${HOSTS[@]}" 2>/dev/null || true
    wait
    rm -rf --one-file-system "$WORK"
}

# Arguments: HOST COMMAND...
on() {
    nsenter --target "$(<"$WORK/$1/pid")" --net --mount --uts env -i PATH=/usr/sbin:/usr/bin HOME="$WORK/$1" "${@:2}"
}

# Runs a command that counts as typed by an administrator. Arguments: HOST COMMAND...
typed() {
    echo "host-$1# ${*:2}" | cut -c -110 >>"$WORK/typed"
    on "$@"
}

# Installs the package in WORK on a new host. Arguments: HOST IMAGE-OF-JOBS
start_host() {
    local home=$WORK/$1
    mkdir "$home"
    TROUPE_ENGINE_IMAGES=busybox "$ROOT/scripts/dev/with-engine.sh" docker unshare --uts sh -ec \
        "hostname host-$1; echo \$\$ >$home/pid; exec sleep infinity" \
        >"$home/log" 2>&1 &
    HOSTS+=($!)
    until [[ -s $home/pid ]]; do
        kill -0 $! || die "cannot start host $1"
        sleep 0.2
    done
    on "$1" bash -euo pipefail -s "$WORK"/*.deb "$2" >>"$home/log" <<'END'
# Keeps the installation off this machine.
for dir in /etc /usr /var/lib; do
    mkdir -p "/run/upper$dir" "/run/work$dir"
    mount -t overlay -o "lowerdir=$dir,upperdir=/run/upper$dir,workdir=/run/work$dir" overlay "$dir"
done
mkdir -p ~/data /var/lib/troupe /run/systemd/system
mount --bind ~/data /var/lib/troupe
install /dev/stdin /usr/bin/systemctl <<'SYSTEMCTL'
#!/bin/sh
[ "$1" = enable ] || exit 0
sed -n 's/^ExecStart\(Pre\)\?=//p' /usr/lib/systemd/system/troupe.service | setsid --fork sh -e >>~/log 2>&1
SYSTEMCTL
dpkg --log /dev/null --install "$1"
# These hosts reach no mirror from which they could build a runner image.
sed -i "s|^\[runner\]\$|&\ndefault_image = \"$2\"|" /etc/troupe/troupe.toml
END
}
