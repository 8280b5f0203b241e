#!/usr/bin/env bash
# Runs oidc-provider, a certified OpenID Connect provider, on 127.0.0.1 until it is killed. Installs it unless it
# exists. Prints "listening on ISSUER" when it is ready. Port 0 takes a free one.
#
#   scripts/dev/oidc-provider.sh PORT REDIRECT_URL
#
# The client is "troupe" with the secret "secret-of-the-tests-with-at-least-32-bytes". The accounts and the other
# clients are in tests/fixtures/servers/oidc-provider/server.mjs.
#
# Environment:
#   TROUPE_BUILD_CACHE   folder of the cache (default: troupe in XDG_CACHE_HOME, or in ~/.cache)
set -euo pipefail

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly ROOT PROGRAM=oidc-provider SOURCES=tests/fixtures/servers/oidc-provider
cd "$ROOT"
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh

[[ $# -eq 2 ]] || die "expected two arguments" "usage: scripts/dev/oidc-provider.sh PORT REDIRECT_URL"

cache=${TROUPE_BUILD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/troupe}
if ! mkdir -p "$cache" 2>/dev/null || [[ ! -w $cache ]]; then cache=${CARGO_TARGET_DIR:-target}/build-cache; fi
folder=$cache/servers/oidc-provider-$(cat "$SOURCES"/* | sha256sum | cut -c 1-16)
mkdir -p "$folder"

{
    flock 9
    on_path npm || install_packages npm
    if [[ ! -e $folder/installed ]]; then
        cp "$SOURCES"/* "$folder"
        (cd "$folder" && npm ci --ignore-scripts --no-audit --no-fund --no-update-notifier --loglevel error) ||
            die "cannot install oidc-provider; the reason is above"
        touch "$folder/installed"
    fi
} 9>"$folder/lock" >&2

exec node "$folder/server.mjs" "$@"
