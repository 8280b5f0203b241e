//! Reads dates and ranges of dates as GitHub's search writes them.

use std::ops::RangeInclusive;

use chrono::{DateTime, Months, NaiveDate, NaiveDateTime, NaiveTime};
use domain::Timestamp;
use domain::limits::DAY_MILLIS;

/// Milliseconds since 1970.
type Span = RangeInclusive<i64>;

const DAY: i64 = DAY_MILLIS as i64;

/// Returns the times that a text in lower case means. A time without an offset is in UTC.
pub(super) fn parse(text: &str, now: Timestamp) -> Option<RangeInclusive<Timestamp>> {
    let span = |text: &str| parse_span(text.trim(), now);
    let times = if let Some((first, last)) = text.split_once("..") {
        let bound = |text: &str| if text.trim() == "*" { Some(0..=i64::MAX) } else { span(text) };
        *bound(first)?.start()..=*bound(last)?.end()
    } else {
        let date = text.trim_start_matches(['<', '>', '=']);
        let (first, last) = span(date)?.into_inner();
        match &text[..text.len() - date.len()] {
            "" => first..=last,
            ">" => last + 1..=i64::MAX,
            ">=" => first..=i64::MAX,
            "<" => 0..=first - 1,
            "<=" => 0..=last,
            _ => return None,
        }
    };
    let timestamp = |millis: &i64| Timestamp(u64::try_from(*millis).unwrap_or(0));
    Some(timestamp(times.start())..=timestamp(times.end()))
}

/// Reads a month, a day, a minute or a second.
fn parse_span(text: &str, now: Timestamp) -> Option<Span> {
    let lasting = |start: i64, millis: i64| Some(start..=start + millis - 1);
    if let Some(days) = ["today", "yesterday"].iter().position(|name| *name == text) {
        return lasting((now.0 as i64 / DAY - days as i64) * DAY, DAY);
    }
    // chrono would take `3-12` for a month of the year 3.
    if text.find('-') != Some(4) {
        return None;
    }
    let midnight = |day: NaiveDate| day.and_time(NaiveTime::MIN).and_utc().timestamp_millis();
    if let Ok(day) = text.parse() {
        return lasting(midnight(day), DAY);
    }
    if let Ok(first) = format!("{text}-01").parse::<NaiveDate>() {
        return Some(midnight(first)..=midnight(first.checked_add_months(Months::new(1))?) - 1);
    }
    [("%Ft%T%.f", 1000), ("%Ft%R", 60_000)].into_iter().find_map(|(format, millis)| {
        let with_offset =
            DateTime::parse_from_str(text, &format!("{format}%#z")).map(|time| time.naive_utc());
        let time = with_offset.or_else(|_| NaiveDateTime::parse_from_str(text, format)).ok()?;
        lasting(time.and_utc().timestamp_millis(), millis)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_mean_whole_days_and_times_their_last_unit() {
        let read = |text| {
            parse(text, Timestamp(3 * DAY_MILLIS + 5))
                .map(|times| times.start().0 as i64..=times.end().0 as i64)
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
}
