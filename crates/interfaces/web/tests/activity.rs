//! Counting jobs for the charts of recent activity.

use domain::Timestamp;
use web::internals::activity::{Activity, MINUTE};

#[test]
fn times_count_in_their_interval_or_not_at_all() {
    let now = 100_000 * MINUTE + 5;
    let [mut hour, _] = Activity::hour_and_day(now);
    for at in [now, now - 5, now - 6, now - 59 * MINUTE, now - 60 * MINUTE, now + MINUTE, 0] {
        if let Some(interval) = hour.interval(Timestamp(at)) {
            interval.placed += 1;
        }
    }
    let counted = hour.intervals.iter().map(|one| one.placed).enumerate().filter(|(_, placed)| *placed > 0);
    assert_eq!(counted.collect::<Vec<_>>(), [(0, 1), (58, 1), (59, 2)]);
}
