#!/usr/bin/env bash
# Fetches axe-core, which checks the accessibility of pages, unless it exists. Prints the path of its script.
#
# Environment:
#   TROUPE_BUILD_CACHE   folder of the cache (default: troupe in XDG_CACHE_HOME, or in ~/.cache)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=axe-core
cd "$ROOT"
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh

readonly VERSION=4.10.3 SHA256=880970c081707360e64f34cea25ff91892f5bc95675b0776925b9709dd8a68bb
cache=${TROUPE_BUILD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/troupe}
if ! mkdir -p "$cache" 2>/dev/null || [[ ! -w $cache ]]; then cache=${CARGO_TARGET_DIR:-target}/build-cache; fi
mkdir -p "$cache/axe-core-$VERSION"
cd "$cache/axe-core-$VERSION"

is_intact() { sha256sum --check --status <<<"$SHA256  package/axe.min.js" 2>/dev/null; }

exec 9>lock
flock 9
if ! is_intact; then
    on_path npm || install_packages npm >&2
    npm pack --loglevel error "axe-core@$VERSION" >&2 || die "cannot fetch axe-core; the reason is above"
    tar -xzf "axe-core-$VERSION.tgz" package/axe.min.js
    is_intact || die "axe-core $VERSION does not have the expected SHA-256"
fi
printf '%s\n' "$PWD/package/axe.min.js"
