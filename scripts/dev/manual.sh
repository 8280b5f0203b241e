#!/usr/bin/env bash
# Builds the manual as a searchable site, checks its links, and prints the path of its first page.
# Installs mdBook unless it is there: conda-forge's build with micromamba, or else from source.
#
# Environment:
#   TROUPE_BUILD_CACHE   where mdBook is installed (default: troupe in XDG_CACHE_HOME, or in ~/.cache)
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/../.."
readonly PROGRAM=manual VERSION=0.5.2
# shellcheck source=scripts/lib/common.sh
source scripts/lib/common.sh

readonly PREFIX=${TROUPE_BUILD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/troupe}/mdbook-$VERSION
readonly BOOK=${CARGO_TARGET_DIR:-target}/manual

install_mdbook() {
    rm -rf "$PREFIX"
    if on_path micromamba; then
        say "installing mdBook with micromamba"
        micromamba create -q -y -p "$PREFIX" -c conda-forge "mdbook=$VERSION"
    else
        say "compiling mdBook; this takes some minutes, but only the first time"
        find_rust
        cargo install "mdbook@$VERSION" --locked --root "$PREFIX" --quiet
    fi
}

on_path python3 || install_packages python3 >&2
mkdir -p "$(dirname "$PREFIX")"
exec 9>"$PREFIX.lock"
flock 9
[[ -x $PREFIX/bin/mdbook ]] || install_mdbook >&2 || die "cannot install mdBook; the reason is above"

rm -rf "$BOOK"
python3 scripts/dev/manual/gather_pages.py "$BOOK"
# mdBook only warns of mistakes that hide text, such as a <PLACEHOLDER> that it takes for HTML.
warnings=$(MDBOOK_LOG=warn "$PREFIX/bin/mdbook" build "$BOOK" 2>&1) || die "cannot build the site" "$warnings"
[[ -z $warnings ]] || die "cannot build the site without warnings" "$warnings"
python3 scripts/dev/manual/check_links.py "$BOOK/book"
realpath "$BOOK/book/index.html"
