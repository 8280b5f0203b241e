# shellcheck shell=bash
# Runs `troupe doctor` on a test's machine, which reaches none of the default sources.
#
# Source this after common.sh; do not run it. The caller sets ROOT.

# Prints a line of shell that runs the doctor. Arguments: OPTION...
doctor_command() {
    sed -n '/^\[image\]/,/^\[[^i]/s/^\([a-z_]*_url\) = .*/TROUPE_IMAGE__\U\1=/p' "$ROOT/config/reference.toml" | tr '\n' ' '
    echo TROUPE_ACTIONS__NODE{,_MUSL}_URL= TROUPE_{ACTIONS__SOURCE=http://127.0.0.1:1,IMAGE__BASE=127.0.0.1:1/none} \
        troupe doctor --timeout 10m "$@"
}

# Fails unless each check has passed, and has no failure. Arguments: OUTPUT CHECK...
expect_passed_checks() {
    local check
    printf '%s\n' "$1"
    for check in "${@:2}"; do
        if ! grep -qE "^passed +$check " <<<"$1" || grep -qE "^failed +$check " <<<"$1"; then
            die "expected the doctor's check '$check' to pass"
        fi
    done
}
