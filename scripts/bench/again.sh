#!/usr/bin/env bash
# Measures what snapshots, spares, warm containers and trials save, each beside its baseline, in alternating runs.
#
#   TROUPE_BIN=FILE scripts/bench/again.sh [pushes|checkout|cache|jobs|trial]...      (default: all)
#
# Starts one node with Docker on loopback. Needs root, Node.js 20 with npm, and zstd. Run nothing else meanwhile: each
# measurement waits until the machine is idle. Prints the medians, and the lowest and highest ratio.
#
# Environment:
#   TROUPE_BIN    an optimized troupe. For `jobs`, troupe-bench must be beside it:
#                 cargo build --profile dist -p node -p bench
#   BENCH_TURNS   number of turns (default 3)
#   BENCH_PORT    first of four ports on loopback (default 17100)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=bench-again
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"

readonly HERE=$ROOT/target/bench-again IMAGE=troupe/bench-again:local

# Writes a project whose lock file names tarballs in the image.
make_project() {
    mkdir -p project tarballs
    (cd project && echo '{}' >package.json &&
        npm install --silent --package-lock-only --no-omit-lockfile-registry-resolved eslint@8 express@4 lodash@4 typescript@5)
    jq -r '.packages | to_entries[] | select(.key != "") | "\(.key | sub(".*node_modules/"; ""))@\(.value.version)"' \
        project/package-lock.json | (cd tarballs && xargs npm pack --silent >/dev/null)
    jq '.packages |= with_entries(if .key == "" then . else
        .value.resolved = "file:/srv/npm/\(.key | sub(".*node_modules/@?"; "") | sub("/"; "-"))-\(.value.version).tgz" end)' \
        project/package-lock.json >lock.json
    mv lock.json project/package-lock.json
}

make_image() {
    "$ROOT/scripts/base-image.sh" busybox debian
    rm -rf "$HERE/image"
    mkdir -p "$HERE"/image/node/{bin,lib/node_modules}
    cd "$HERE/image"
    make_project
    cp "$(realpath "$(command -v node)")" node/bin/node
    cp -rL "$(dirname "$(realpath "$(command -v npm)")")/.." node/lib/node_modules/npm
    ln -s ../lib/node_modules/npm/bin/npm-cli.js node/bin/npm
    docker build --quiet --network host --tag "$IMAGE" --file "$ROOT/scripts/bench/again/Dockerfile" . >/dev/null
}

main() {
    if [[ ${1:-} == -* || -z ${TROUPE_BIN:-} ]]; then usage; return 2; fi
    [[ $# -gt 0 ]] || set -- pushes checkout cache jobs trial
    "$ROOT/scripts/dev/docker-up.sh"
    if [[ ! -d $HERE/image ]] || ! docker image inspect "$IMAGE" >/dev/null 2>&1; then (make_image); fi
    python3 -B "$ROOT/scripts/bench/again/measure.py" --troupe "$(realpath "$TROUPE_BIN")" --directory "$HERE" \
        --image "$IMAGE" --turns "${BENCH_TURNS:-3}" "$@"
}

main "$@"
