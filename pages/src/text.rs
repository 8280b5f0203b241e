//! Writes times, sizes and counts for people. Times are milliseconds since 1970.

use chrono::{DateTime, SecondsFormat};
use maud::{Markup, html};

#[must_use]
pub fn duration(millis: u64) -> String {
    let seconds = millis / 1000;
    match seconds {
        0 => format!("{millis}ms"),
        1..60 => format!("{seconds}s"),
        60..3600 => format!("{}m {}s", seconds / 60, seconds % 60),
        3600..86_400 => format!("{}h {}m", seconds / 3600, seconds / 60 % 60),
        _ => format!("{}d {}h", seconds / 86_400, seconds / 3600 % 24),
    }
}

/// "1 job", "2 jobs".
#[must_use]
pub fn count(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

#[must_use]
pub fn rfc3339(at: u64) -> String {
    let time = i64::try_from(at).ok().and_then(DateTime::from_timestamp_millis).unwrap_or_default();
    time.to_rfc3339_opts(SecondsFormat::Secs, true)
}

/// "5 minutes ago" or "in 2 hours", with the exact time as a tooltip.
#[must_use]
pub fn time(at: u64, now: u64) -> Markup {
    html! { time datetime=(rfc3339(at)) title=(rfc3339(at)) { (relative(at, now)) } }
}

/// Formats a time as `3 minutes ago` or `in 2 days`, rounded to the nearest unit.
#[must_use]
pub fn relative(at: u64, now: u64) -> String {
    let seconds = at.abs_diff(now) / 1000;
    let (size, unit) = match seconds {
        // Clocks differ a little.
        0..5 => return "just now".to_owned(),
        5..60 => (1, "second"),
        60..3600 => (60, "minute"),
        3600..86400 => (3600, "hour"),
        _ => (86400, "day"),
    };
    let span = count(((seconds + size / 2) / size) as usize, unit);
    if at > now { format!("in {span}") } else { format!("{span} ago") }
}

#[must_use]
pub fn bytes(size: u64) -> String {
    let units = [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")];
    match units.into_iter().find(|(shift, _)| size >> shift > 0) {
        Some((shift, unit)) => format!("{:.1} {unit}", size as f64 / (1_u64 << shift) as f64),
        None => format!("{size} B"),
    }
}

/// At most `most` characters. The last is an ellipsis if some are left out.
#[must_use]
pub fn shorten(text: &str, most: usize) -> String {
    match text.chars().nth(most) {
        Some(_) => text.chars().take(most - 1).chain(['…']).collect(),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_change_at_their_limits() {
        let spans = [999, 59_999, 60_000, 3_660_000, 90_000_000].map(duration);
        assert_eq!(spans, ["999ms", "59s", "1m 0s", "1h 1m", "1d 1h"]);
        assert_eq!([1023, 1536, 5 << 30].map(bytes), ["1023 B", "1.5 KiB", "5.0 GiB"]);
        let times = [101_000, 40_000, 7_300_000].map(|at| relative(at, 100_000));
        assert_eq!(times, ["just now", "1 minute ago", "in 2 hours"]);
        assert_eq!([shorten("äöü", 3), shorten("äöüß", 3)], ["äöü", "äö…"]);
    }
}
