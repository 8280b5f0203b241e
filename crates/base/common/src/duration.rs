//! Parses and prints durations, for options, workflow keys, messages and pages alike.

use std::time::Duration;

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("expected a duration such as 90, 45s, 30m, 1h30m or 7d")]
    Syntax,
    #[error("expected whole seconds")]
    Fraction,
    #[error("too long")]
    TooLong,
}

/// Parses a duration such as `45s`, `1h30m` or `1h 30m`. A number without a unit means seconds.
pub fn parse(text: &str) -> Result<Duration, Error> {
    let text = text.strip_prefix('+').unwrap_or(text);
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse().map(Duration::from_secs).map_err(|_| Error::TooLong);
    }
    // Reject input that `humantime` would misread: `5M` as months, and `1 30m` as 130 minutes.
    let words: Vec<_> = text.split_whitespace().collect();
    let is_digit = |c: char| c.is_ascii_digit();
    if text.contains('M')
        || words.windows(2).any(|pair| pair[0].ends_with(is_digit) && pair[1].starts_with(is_digit))
    {
        return Err(Error::Syntax);
    }
    // `humantime` panics at 2^64 seconds. These length limits keep even a sum of years below that.
    if text.len() > 64 || text.split(|c| !is_digit(c)).any(|digits| digits.len() > 10) {
        return Err(Error::TooLong);
    }
    humantime::parse_duration(text).map_err(|error| match error {
        humantime::DurationError::NumberOverflow => Error::TooLong,
        _ => Error::Syntax,
    })
}

/// Parses a duration of whole seconds into any type of integer.
pub fn parse_seconds<T: TryFrom<u64>>(text: &str) -> Result<T, Error> {
    let duration = parse(text)?;
    if duration.subsec_nanos() > 0 {
        return Err(Error::Fraction);
    }
    duration.as_secs().try_into().map_err(|_| Error::TooLong)
}

/// Formats milliseconds using at most two units, such as `1h05m`. The result has no spaces, so that table
/// rows can be split at white space.
#[must_use]
pub fn format(millis: u64) -> String {
    let seconds = millis / 1000;
    match seconds {
        0 => format!("{millis}ms"),
        1..10 if millis % 1000 >= 100 => format!("{seconds}.{}s", millis % 1000 / 100),
        1..60 => format!("{seconds}s"),
        60..3600 => format!("{}m{:02}s", seconds / 60, seconds % 60),
        3600..86_400 => format!("{}h{:02}m", seconds / 3600, seconds / 60 % 60),
        _ => format!("{}d{:02}h", seconds / 86_400, seconds / 3600 % 24),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_no_unit_or_several() {
        for (text, seconds) in
            [("0", 0), ("90", 90), ("+45s", 45), ("1h30m", 5400), ("1h 30m", 5400), ("7d", 604_800)]
        {
            assert_eq!(parse_seconds::<u32>(text), Ok(seconds), "{text}");
        }
    }

    #[test]
    fn bad_duration_is_refused_with_its_cause() {
        for text in ["", "m", "-1", "1x", "1h30", "5M", "1 30m"] {
            assert_eq!(parse(text), Err(Error::Syntax), "{text}");
        }
        assert_eq!(parse_seconds::<u32>("500ms"), Err(Error::Fraction));
        assert_eq!(parse_seconds::<u32>("99999d"), Err(Error::TooLong));
        for text in ["99999999999999999999", "18446744073709551615s 1000ms"] {
            assert_eq!(parse(text), Err(Error::TooLong), "{text}");
        }
    }

    #[test]
    fn printed_durations_are_short_and_can_be_parsed() {
        let printed = [0, 250, 1_000, 1_449, 59_999, 60_000, 185_000, 7_620_000, 442_800_000].map(format);
        assert_eq!(printed, ["0ms", "250ms", "1s", "1.4s", "59s", "1m00s", "3m05s", "2h07m", "5d03h"]);
        assert!(printed.iter().all(|text| parse(text).is_ok()));
    }
}
