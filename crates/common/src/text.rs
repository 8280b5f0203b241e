//! Writes times and counts for people. Times are milliseconds since 1970.

use chrono::{DateTime, SecondsFormat};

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
        let times = [101_000, 40_000, 7_300_000].map(|at| relative(at, 100_000));
        assert_eq!(times, ["just now", "1 minute ago", "in 2 hours"]);
        assert_eq!([shorten("äöü", 3), shorten("äöüß", 3)], ["äöü", "äö…"]);
    }
}
