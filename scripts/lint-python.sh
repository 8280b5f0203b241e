#!/usr/bin/env bash
# Lints the Python scripts, and checks the types of those that need no other packages.
#
# Environment:
#   TROUPE_BUILD_CACHE   where ruff and mypy are installed (default: troupe in XDG_CACHE_HOME, or in ~/.cache)
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/.."
readonly PROGRAM=lint-python
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh

install_python_packages linters scripts/lint-python/requirements.txt
"$VENV/bin/ruff" check --no-cache scripts
"$VENV/bin/mypy" --strict --cache-dir "$VENV/cache" scripts/compare-actions
