#!/usr/bin/env bash
# Lints JavaScript files with eslint, and checks the types of those outside tests with tsc.
# scripts/dev/lint-javascript/unchecked.txt lists the files that both leave out.
#
# Environment:
#   TROUPE_BUILD_CACHE   where eslint and tsc are installed (default: troupe in XDG_CACHE_HOME, or in ~/.cache)
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/../.."
readonly PROGRAM=lint-javascript SETTINGS=scripts/dev/lint-javascript
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh
# shellcheck source=scripts/dev/lint-files.sh
source scripts/dev/lint-files.sh

# Installs the tools once, in the build cache. Sets TOOLS to their folder.
install_tools() {
    local cache=${TROUPE_BUILD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/troupe}
    local inputs=("$SETTINGS"/{package.json,package-lock.json,eslint.config.mjs})
    mkdir -p "$cache"
    on_path npm || install_packages npm
    TOOLS=$(realpath "$cache")/javascript-linters-$(cat "${inputs[@]}" | sha256sum | cut -c 1-16)
    {
        flock 9
        [[ ! -e $TOOLS/installed ]] || return 0
        mkdir -p "$TOOLS"
        cp "${inputs[@]}" "$TOOLS"
        (cd "$TOOLS" && npm ci --ignore-scripts --no-audit --no-fund --no-update-notifier --loglevel error) ||
            die "cannot install eslint and tsc; the reason is above"
        touch "$TOOLS/installed"
    } 9>"$TOOLS.lock"
}

mapfile -t files < <(unlisted_files "$SETTINGS/unchecked.txt" '*.js' '*.mjs' '*.cjs' ":!$SETTINGS/eslint.config.mjs")
if [[ ${#files[@]} -eq 0 ]]; then
    say "no files to check"
    exit 0
fi

install_tools
"$TOOLS/node_modules/.bin/eslint" --config "$TOOLS/eslint.config.mjs" --max-warnings 0 -- "${files[@]}"

mapfile -t sources < <(printf '%s\n' "${files[@]}" | without_tests)
[[ ${#sources[@]} -eq 0 ]] || "$TOOLS/node_modules/.bin/tsc" --allowJs --checkJs --strict --noEmit --skipLibCheck \
    --target es2022 --module preserve --moduleDetection force --typeRoots "$TOOLS/node_modules/@types" --types node \
    "${sources[@]}"
