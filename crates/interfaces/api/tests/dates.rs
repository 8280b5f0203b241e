//! The dates and ranges of dates that filter a list of runs.

use api::internals::dates::{DAY, parse};
use domain::Timestamp;
use domain::limits::DAY_MILLIS;

#[test]
fn dates_mean_whole_days_and_times_their_last_unit() {
    let read = |text| {
        parse(text, Timestamp(3 * DAY_MILLIS + 5)).map(|times| times.start().0 as i64..=times.end().0 as i64)
    };
    for (text, expected) in [
        ("1970-01-02", DAY..=2 * DAY - 1),
        (">1970-01-02", 2 * DAY..=i64::MAX),
        (">= 1970-01-02", DAY..=i64::MAX),
        ("<1970-01-02", 0..=DAY - 1),
        ("<=1970-01-02", 0..=2 * DAY - 1),
        ("1970-01-02..1970-01-03", DAY..=3 * DAY - 1),
        ("1970-01-02..*", DAY..=i64::MAX),
        ("*..1970-01-02", 0..=2 * DAY - 1),
        ("1970-02", 31 * DAY..=59 * DAY - 1),
        ("yesterday..today", 2 * DAY..=4 * DAY - 1),
        ("1970-01-02t07:00:00+07:00", DAY..=DAY + 999),
        ("1970-01-02t00:00:00z", DAY..=DAY + 999),
        ("1970-01-02t00:00", DAY..=DAY + 59_999),
        (">1900-01-01", 0..=i64::MAX),
    ] {
        assert_eq!(read(text), Some(expected), "{text}");
    }
    for text in ["", "..", "*", "3-12", "2026-02-30", "=>2026-01-01", "2026-01-01..soon", "2026"] {
        assert_eq!(read(text), None, "{text}");
    }
}
