#!/bin/sh
# Answers the questions in the working directory, in a container that is thrown away. On failure, its last line says why.
# container.rs names the files. Those of commands hold words that end with a zero byte.
set -eu
umask 022
export LC_ALL=C PATH="$PATH:/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin"
readonly LISTS=/var/lib/apt/lists

fail() {
    printf '%s\n' "$1" >&2
    exit 1
}

ask_pip() {
    for python in python3 python "${RUNNER_TOOL_CACHE:-/opt/hostedtoolcache}"/*/*/*/bin/python3; do
        if command -v "$python" >/dev/null; then exec "$python" -I -X utf8 list_pages.py <pages >pages.out; fi
    done
    fail "the snapshot's image has no Python"
}

run_apt() {
    xargs -0 env <"$1" >"$1.out" 2>&1 || fail "apt fails: $(grep -m 1 '^E: ' "$1.out" || tail -n 1 "$1.out")"
}

list_names() { find "$LISTS" -maxdepth 1 -type f ! -name lock 2>/dev/null | sort; }

# A large list has its hash in a small one.
with_small_lists() { find "$LISTS" -maxdepth 1 -type f ! -name lock -size -2048k -exec "$@" {} +; }

describe_lists() {
    find "$LISTS" -maxdepth 1 -type f ! -name lock -printf '%f %s\n' | sort
    with_small_lists sha256sum | sort
}

# apt keeps a list unless the server's is newer. A fresh machine would take the server's in any case.
backdate_lists() {
    find "$LISTS" -maxdepth 1 -name '*Release' -exec sed -i 's/^Date: .*/Date: Thu, 01 Jan 1970 00:00:01 UTC/' {} +
    with_small_lists touch -d @1
}

# Later steps may install more without an update, so the job needs the new lists. $1 names the list of removed paths.
pack_lists() {
    list_names >names.new
    comm -23 names.old names.new | cut -c 2- | tr '\n' '\0' >"$1"
    cut -c 2- names.new >names.packed
    touch -d @1 "$1"
    tar -cf lists.tar "$1" -C / -T "$PWD/names.packed"
}

ask_apt() {
    while IFS= read -r source; do
        [ -e "$source" ] || fail "the set-up removes apt's source $source"
    done <sources

    mkdir -p "$LISTS"
    list_names >names.old
    before=$(describe_lists)
    backdate_lists
    for update in update-*.words; do
        run_apt "$update"
        # Older versions of apt succeed although a source does not answer.
        if failure=$(grep -m 1 '^W: Failed to fetch\|^W: Some index files' "$update.out"); then fail "apt fails: $failure"; fi
    done

    for install in install-*.words; do
        if [ -e "$install" ]; then run_apt "$install"; fi
    done
    if [ -s names.old ] && [ "$before" != "$(describe_lists)" ]; then pack_lists "$1"; fi
}

pip=''
if [ -s pages ]; then
    ask_pip 2>pages.err &
    pip=$!
fi
if [ -e update-0.words ]; then ask_apt "$1"; fi
if [ -n "$pip" ]; then wait "$pip" || fail "$(tail -n 1 pages.err)"; fi
