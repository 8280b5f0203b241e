#!/usr/bin/env bash
# Installs a build tool for the tests of the build cache, unless it exists. Prints the directory of its programs.
#
#   scripts/dev/build-tool.sh gradle|mvn|pip|pnpm
#
# Environment:
#   TROUPE_BUILD_CACHE   folder of the cache (default: troupe in XDG_CACHE_HOME, or in ~/.cache)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=build-tool TOOL=${1:-}
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"

readonly PREFIX=${TROUPE_BUILD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/troupe}/build-tools/$TOOL

install_tool() {
    case $TOOL in
    gradle) micromamba create -q -y -p "$PREFIX" -c conda-forge gradle ;;
    mvn) micromamba create -q -y -p "$PREFIX" -c conda-forge maven ;;
    pip) python3 -m venv "$PREFIX" && "$PREFIX/bin/pip" install -q 'pip>=23.3' ;;
    pnpm) npm install --silent --global --prefix "$PREFIX" pnpm@10 ;;
    *) die "expected gradle, mvn, pip or pnpm" ;;
    esac
}

mkdir -p "$(dirname "$PREFIX")"
exec 9>"$PREFIX.lock"
flock 9
[[ -x $PREFIX/bin/$TOOL ]] || install_tool >&2 || die "cannot install $TOOL; the reason is above"
printf '%s\n' "$PREFIX/bin"
