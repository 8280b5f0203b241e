#!/usr/bin/env bash
# Tests that npm, pnpm, Yarn, pip and uv leave the same tree in a fresh job and in one that reuses its set-up.
#
#   scripts/dev/test-setups.sh [npm|pnpm|yarn|pip|uv]...      (default: all)
#
# Starts one node with Docker on loopback. Needs root, Node.js with npm, and pip. The jobs need no network.
#
# Environment:
#   TROUPE_BIN   the binary to test (default: build it)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=test-setups IMAGE=troupe/test-setups:local
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"
# shellcheck source=scripts/lib/target.sh
source "$ROOT/scripts/lib/target.sh"

readonly HERE=$ROOT/scripts/dev/test-setups
WORK=$(mktemp -d)
readonly WORK
trap 'rm -rf "$WORK"' EXIT

make_image() {
    "$ROOT/scripts/base-image.sh" runner-small
    mkdir -p "$WORK"/image/{node/bin,packages}
    cd "$WORK/image"
    npm install --silent --global --prefix node --ignore-scripts npm@10 pnpm@9 yarn@1
    cp "$(realpath "$(command -v node)")" node/bin/node
    python3 -m pip install --quiet --target python pip==25.2 uv==0.8.22
    (cd packages && npm pack --silent lodash@4.17.21 prettier@3.3.3 semver@7.6.3 typescript@5.6.3 >/dev/null)
    python3 -m pip download --quiet --dest packages --only-binary :all: pytest==8.3.3 click==8.1.7 colorama==0.4.6 setuptools==75.1.0
    docker build --quiet --network none --tag "$IMAGE" --file "$HERE/Dockerfile" . >/dev/null
}

main() {
    [[ $# -gt 0 ]] || set -- npm pnpm yarn pip uv
    find_binary
    "$ROOT/scripts/dev/docker-up.sh"
    docker image inspect "$IMAGE" >/dev/null 2>&1 || (make_image)
    cp "$HERE/list_tree.py" "$WORK"
    python3 -B "$ROOT/scripts/bench/again/compare_trees.py" --troupe "$TROUPE_BIN" --directory "$WORK" --image "$IMAGE" "$@"
}

main "$@"
