//! Formats times, counts and short texts for display. Times are milliseconds since 1970.

use chrono::{DateTime, SecondsFormat};

/// Formats a number with a singular or plural noun: "1 job", "2 jobs".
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
        // Ignore small differences, which may be clock skew.
        0..5 => return "just now".to_owned(),
        5..60 => (1, "second"),
        60..3600 => (60, "minute"),
        3600..86400 => (3600, "hour"),
        _ => (86400, "day"),
    };
    let span = count(((seconds + size / 2) / size) as usize, unit);
    if at > now { format!("in {span}") } else { format!("{span} ago") }
}

/// Truncates the text to `max_chars` characters. A truncated text ends with an ellipsis.
#[must_use]
pub fn shorten(text: &str, max_chars: usize) -> String {
    match text.chars().nth(max_chars) {
        Some(_) => text.chars().take(max_chars - 1).chain(['…']).collect(),
        None => text.to_owned(),
    }
}

/// Replaces each run of white space and control characters by one space, and trims the ends.
#[must_use]
pub fn one_line(text: &str) -> String {
    let words = text.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join(" ")
}

/// Returns whether a character embeds, overrides or isolates the direction of the text after it.
#[must_use]
pub fn is_direction_control(c: char) -> bool {
    matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Strips the byte order mark and trailing line breaks that editors add to a secret file. Spaces are kept,
/// because they are part of the secret.
#[must_use]
pub fn trim_secret(text: &str) -> &str {
    text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n'])
}

/// Returns whether `text` is a full commit id: 40 or 64 lower-case hexadecimal digits.
#[must_use]
pub fn is_commit_id(text: &str) -> bool {
    matches!(text.len(), 40 | 64) && text.bytes().all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_keeps_its_spaces_and_a_line_does_not() {
        assert_eq!(trim_secret("\u{feff} a b \r\n"), " a b ");
        assert_eq!(one_line(" a\r\n\0b "), "a b");
    }

    #[test]
    fn units_change_at_their_limits() {
        let times = [101_000, 40_000, 7_300_000].map(|at| relative(at, 100_000));
        assert_eq!(times, ["just now", "1 minute ago", "in 2 hours"]);
        assert_eq!([shorten("äöü", 3), shorten("äöüß", 3)], ["äöü", "äö…"]);
    }
}
