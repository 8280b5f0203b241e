#!/usr/bin/env bash
# Installs an emulator of an object store for the tests, unless it exists, and prints its folder.
#
#   scripts/dev/bucket-server.sh moto       S3; needs Python 3.10 or newer with pip
#   scripts/dev/bucket-server.sh azurite    Azure; needs Node.js with npm
#
# The folder is outside the clone, so that other clones can use it. The versions are in tests/fixtures/servers.
#
# Environment:
#   TROUPE_BUILD_CACHE   folder of the cache (default: troupe in XDG_CACHE_HOME, or in ~/.cache)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=bucket-server
cd "$ROOT"
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh

CACHE=${TROUPE_BUILD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/troupe}/servers
if ! mkdir -p "$CACHE" 2>/dev/null || [[ ! -w $CACHE ]]; then
    CACHE=${CARGO_TARGET_DIR:-target}/build-cache/servers
    mkdir -p "$CACHE"
fi
CACHE=$(cd "$CACHE" && pwd)
readonly CACHE

install_moto() {
    python3 -m pip --version >/dev/null 2>&1 || install_packages python3-pip
    python3 -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --only-binary :all: \
        --target . --requirement requirements.txt
}

install_azurite() {
    on_path npm || install_packages npm
    npm ci --ignore-scripts --no-audit --no-fund --no-update-notifier --loglevel error
}

main() {
    local name=${1:-} runtime versions folder
    case $name in
    moto) runtime=python3 ;;
    azurite) runtime=node ;;
    *) die "expected moto or azurite" "usage: scripts/dev/bucket-server.sh moto|azurite" ;;
    esac
    # With the lock, a second caller waits and then finds the server installed.
    exec 9>"$CACHE/lock"
    flock 9
    on_path "$runtime" || install_packages "${runtime/node/nodejs}" >&2
    versions=tests/fixtures/servers/$name
    folder=$CACHE/$name-$("$runtime" --version | cat - "$versions"/* | sha256sum | cut -c 1-16)
    if [[ ! -d $folder ]]; then
        rm -rf "$folder.new"
        cp -r "$versions" "$folder.new"
        (cd "$folder.new" && "install_$name") >&2 || die "cannot install $name; the reason is above"
        mv "$folder.new" "$folder"
    fi
    printf '%s\n' "$folder"
}

main "$@"
