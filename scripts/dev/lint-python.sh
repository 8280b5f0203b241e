#!/usr/bin/env bash
# Lints all Python files with ruff, and checks the types of those outside tests with mypy.
# unlinted.txt and untyped.txt in scripts/dev/lint-python list the files that each leaves out.
#
# Environment:
#   TROUPE_BUILD_CACHE   where ruff and mypy are installed (default: troupe in XDG_CACHE_HOME, or in ~/.cache)
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/../.."
readonly PROGRAM=lint-python SETTINGS=scripts/dev/lint-python
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh
# shellcheck source=scripts/dev/lint-files.sh
source scripts/dev/lint-files.sh

install_python_packages linters "$SETTINGS/requirements.txt"

mapfile -t files < <(unlisted_files "$SETTINGS/unlinted.txt" '*.py')
"$VENV/bin/ruff" check --no-cache -- "${files[@]}"

# The scripts add this folder to their path themselves, which mypy cannot see.
export MYPYPATH=scripts/lib
# One file at a time, because mypy refuses two scripts with the same name.
mapfile -t sources < <(unlisted_files "$SETTINGS/untyped.txt" '*.py' | without_tests)
for file in "${sources[@]}"; do
    "$VENV/bin/mypy" --strict --no-error-summary --cache-dir "$VENV/cache" "$file"
done
