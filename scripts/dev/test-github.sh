#!/usr/bin/env bash
# Runs the tests that use the mock of GitHub, with an organisation of 500 repositories. Then checks their requests and
# the mock's answers against GitHub's description of its API. Takes 40 minutes on two cores.
#
#   scripts/dev/test-github.sh
#
# Environment:
#   TROUPE_REPOS         how many repositories the organisation has (default 500)
#   TROUPE_BUILD_CACHE   where the description is kept (default: troupe in XDG_CACHE_HOME, or in ~/.cache)
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/../.."
readonly PROGRAM=test-github FILES=scripts/dev/test-github VERSION=24.0.0
readonly CACHE=${TROUPE_BUILD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/troupe}/octokit-openapi-$VERSION
readonly DESCRIPTION=package/generated/api.github.com.json
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh

if [[ ! -e $CACHE/complete ]]; then
    on_path npm || install_packages npm
    mkdir -p "$CACHE"
    (cd "$CACHE" && tar -xzf "$(npm pack --loglevel error "@octokit/openapi@$VERSION")" "$DESCRIPTION" && touch complete)
fi
install_python_packages test-github "$FILES/requirements.txt"

TROUPE_GITHUB_CALLS=$(mktemp)
export TROUPE_GITHUB_CALLS TROUPE_REPOS=${TROUPE_REPOS:-500}
trap 'rm -f "$TROUPE_GITHUB_CALLS"' EXIT
cargo nextest run --workspace --profile long --no-capture \
    -E 'package(node) and test(/^(github_connection|migrate|missed_changes|run_api)::/) or test(/^lost_webhooks::/)'
"$VENV/bin/python" "$FILES/check_calls.py" "$CACHE/$DESCRIPTION" "$TROUPE_GITHUB_CALLS"
