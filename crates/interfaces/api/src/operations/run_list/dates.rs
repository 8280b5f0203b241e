//! Reads dates and ranges of dates as GitHub's search writes them.

use std::ops::RangeInclusive;

use chrono::{DateTime, Months, NaiveDate, NaiveDateTime, NaiveTime};
use domain::Timestamp;
use domain::limits::DAY_MILLIS;

/// Milliseconds since 1970.
type Span = RangeInclusive<i64>;

pub const DAY: i64 = DAY_MILLIS as i64;

/// Returns the times that a text in lower case means. A time without an offset is in UTC.
pub fn parse(text: &str, now: Timestamp) -> Option<RangeInclusive<Timestamp>> {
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
