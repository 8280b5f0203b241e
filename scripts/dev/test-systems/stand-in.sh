#!/usr/bin/env bash
# Takes the place of Tart, and of FreeBSD's tools for jails, in a container. It knows only the calls that the drivers make,
# and refuses what their manuals refuse. A machine is a user with a home directory.
set -euo pipefail

user() { echo "m$(cksum <<<"$1" | cut -d ' ' -f 1)"; }
clone() { mkdir -p /machines && useradd --create-home --home-dir "/machines/$1" "$(user "$1")"; }
names() { echo base && { ls /machines 2>/dev/null || true; }; }
is_running() { [[ -e /run/$1 ]]; }
run_in() { is_running "$1" && setpriv --reuid "$(user "$1")" --regid users --clear-groups --reset-env "${@:2}"; }
stop() { run_in "$1" sh -c 'kill -s KILL -- -1 || true' && rm "/run/$1"; }
destroy() { ! is_running "$1" && userdel --force "$(user "$1")" 2>/dev/null && rm -r "/machines/$1"; }

last=${*: -1}
case "${0##*/} $*" in
'tart --version' | 'tart set '*' --cpu '* | 'zfs list -H -o name pool/base@clean' | 'service ldconfig start') ;;
'tart list --source local --quiet') names ;;
'tart clone base '* | 'zfs clone pool/base@clean pool/'*) clone "${last#pool/}" ;;
'tart run --no-graphics '*) touch "/run/$last" && while is_running "$last"; do sleep 0.1; done ;;
'tart exec -i '*) run_in "${@:3}" ;;
'tart exec '*) run_in "${@:2}" </dev/null ;;
'tart stop --timeout '* | 'jail -R '*) stop "$last" ;;
'tart delete '* | 'zfs destroy -r -f pool/'*) destroy "${last#pool/}" ;;
'zfs list -H -o name -d 1 pool') echo pool && names | sed 's|^|pool/|' ;;
'zfs get -H -o value mountpoint pool/'*) echo "/machines/${last#pool/}" ;;
'jail -c name='*' persist '*) [[ -d ${3#path=} ]] && touch "/run/${2#name=}" ;;
'jls -j '*' jid') is_running "$2" ;;
'jexec -l -U root '*) run_in "${@:4}" ;;
*) echo "unexpected call: ${0##*/} $*" >&2 && exit 64 ;;
esac
