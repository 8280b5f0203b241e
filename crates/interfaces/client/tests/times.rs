//! Times that are shown relative to now.

use common::text::relative;

#[test]
fn relative_times_go_both_ways() {
    let now = 1_000_000_000;
    let shown = [now + 900, now - 61_000, now + 599_990, 0].map(|at| relative(at, now));
    assert_eq!(shown, ["just now", "1 minute ago", "in 10 minutes", "12 days ago"]);
}
