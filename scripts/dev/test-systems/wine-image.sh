#!/usr/bin/env bash
# Builds troupe/wine:local, unless it exists: Debian 13 with sshd, Wine 10, and PowerShell, Node.js and Python for
# Windows. Older versions of Wine break the `fetch` of Node.js.
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
readonly ROOT PROGRAM=wine-image IMAGE=troupe/wine:local
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"

! docker image inspect "$IMAGE" >/dev/null 2>&1 || exit 0
"$ROOT/scripts/base-image.sh" debian13
WORK=$(mktemp -d) CONTAINERS=()
trap 'docker rm --force "${CONTAINERS[@]}" >/dev/null 2>&1; rm -rf "$WORK"' EXIT

# Arguments: FOLDER PACKAGE [OPTION OF MICROMAMBA]
install_for_windows() {
    CONDA_OVERRIDE_WIN=10 micromamba create -q -y -p "$WORK/tools/$1" -c conda-forge --platform win-64 "${@:2}" ||
        die "cannot install $2 for Windows"
}

# Runs a script in a container, and keeps the result as an image. Arguments: FROM NETWORK SCRIPT [FOLDER TO COPY]
run_and_commit() {
    CONTAINERS+=("$(docker create --network "$2" --env DEBIAN_FRONTEND=noninteractive --env http_proxy \
        --env https_proxy --env no_proxy "$1" sh -ec "$3")")
    [[ -z ${4:-} ]] || docker cp "$4" "${CONTAINERS[-1]}:/"
    docker start --attach "${CONTAINERS[-1]}" >"$WORK/log" 2>&1 || die "cannot build $IMAGE: $(tail -n 5 "$WORK/log")"
    BUILT=$(docker commit "${CONTAINERS[-1]}")
}

say "building $IMAGE; this takes minutes"
install_for_windows node nodejs=22 --no-deps
install_for_windows pwsh powershell --no-deps
install_for_windows python python=3.12
# The package source may be reachable from this machine's own network only.
run_and_commit troupe/debian13:local host \
    'apt-get update; apt-get install -y --no-install-recommends openssh-server procps wine wine64; apt-get clean'
run_and_commit "$BUILT" none '
    WINEDLLOVERRIDES=mscoree,mshtml= wine wineboot -i
    ln -s /tools ~/.wine/drive_c/tools
    wineserver --wait' "$WORK/tools"
docker tag "$BUILT" "$IMAGE"
