#!/usr/bin/env bash
# Tests the made-up shop, and writes reports in JUnit XML and HTML.
set -euo pipefail

setting() { sed -n "s/^$1=//p" shop.conf; }

# Arguments: SUITE NAME EXPECTED ACTUAL
check() {
    local result=passed failure=
    if [[ $3 != "$4" ]]; then
        result="FAILED: expected $3, but got $4"
        failure="<failure message=\"expected $3, but got $4\">at test.sh:${BASH_LINENO[0]}</failure>"
    fi
    echo "$1: $2 ... $result"
    cases+="<testcase classname=\"$1\" name=\"$2\" time=\"0.${#2}\">$failure</testcase>"
    rows+="<tr><td>$1</td><td>$2</td><td>$result</td></tr>"
}

# The bank takes two seconds in a run's first attempt, and one in a rerun.
payment=paid
((GITHUB_RUN_ATTEMPT > 1 || $(setting payment_seconds) >= 2)) || payment="a timeout"

check cart "keeps items for a week" 1 $(($(setting cart_days) >= 7))
check cart "gives members a discount" 90 $((100 - $(setting discount_percent)))
check catalog "fills rows of five" 0 $(($(setting page_size) % 5))
check payment "charges a card" paid "$payment"
check tax "rounds to the nearest cent" 190 $(((999 * 19 + $(setting tax_rounding)) / 100))

mkdir -p report
echo "<testsuite name=\"shop\">$cases</testsuite>" >junit.xml
echo "<!doctype html><html lang=\"en\"><title>Test report</title><h1>Test report</h1><table>$rows</table></html>" >report/index.html
[[ $rows != *FAILED* ]]
