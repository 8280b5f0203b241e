# shellcheck shell=bash
# Selects the files that the linters check. Source this from the root of the repository; do not run it.

# Prints the files that match a pattern and are not on the list. That includes files not yet added to git.
# Arguments: LIST PATTERN...
unlisted_files() {
    local file
    git ls-files -z --cached --others --exclude-standard -- "${@:2}" | while IFS= read -r -d '' file; do
        if [[ -f $file ]] && ! grep -qxF -- "$file" "$1"; then printf '%s\n' "$file"; fi
    done
}

# Removes tests from the paths on the standard input.
without_tests() { sed -E '\#(^|/)tests/|(^|/)test_[^/]*\.py$|\.test\.[cm]?js$#d'; }
