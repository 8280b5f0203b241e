#!/usr/bin/env bash
# Takes two teams through Troupe with a real Gitea and Chromium: they sign in, enable a repository each, push and see
# it green. Prints the steps that this takes, and how soon a person who is removed in Gitea loses access. Checks the
# pages on the way, and keeps pictures of them in target/tmp/pages. Needs root and micromamba.
#
#   scripts/dev/test-teams.sh
#
# Environment:
#   TROUPE_BIN               the binary to test (default: build it)
#   TROUPE_BROWSE_BIN        the program `browse` of tests/chaos, which drives the browser (default: build it)
#   TROUPE_RENEWAL_SECONDS   http.role_renewal_seconds (default: the node's default, which adds four minutes)
#   TROUPE_BUILD_CACHE       where Gitea is installed (default: troupe in XDG_CACHE_HOME, or in ~/.cache)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=test-teams
# shellcheck source=scripts/lib/common.sh
source "$ROOT/scripts/lib/common.sh"
# shellcheck source=scripts/lib/gitea.sh
source "$ROOT/scripts/lib/gitea.sh"

check() {
    start_gitea
    "$TROUPE_BROWSE_BIN" teams --gitea "$FORGE" --administrator "$LOGIN" --pictures "$CARGO_TARGET_DIR/tmp/pages" \
        ${TROUPE_RENEWAL_SECONDS:+--renewal-seconds "$TROUPE_RENEWAL_SECONDS"}
}

main() {
    on_path chromedriver || install_packages chromium chromium-driver
    # Nothing can be fetched in the namespace.
    "$ROOT/scripts/dev/axe-core.sh" >/dev/null
    CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-$ROOT/target}")
    if [[ -z ${TROUPE_BROWSE_BIN:-} ]]; then
        (cd "$ROOT" && cargo build "${SHARED_BUILD[@]}" --bin browse)
        TROUPE_BROWSE_BIN=$CARGO_TARGET_DIR/debug/browse
    fi
    TROUPE_BROWSE_BIN=$(realpath "$TROUPE_BROWSE_BIN")
    export CARGO_TARGET_DIR TROUPE_BROWSE_BIN
    run_in_namespace "$ROOT/scripts/dev/test-teams.sh"
}

if is_in_namespace "$@"; then check; else main; fi
