//! Parses the HTTP header `Retry-After`.

use std::time::{Duration, UNIX_EPOCH};

/// Returns how long to wait. `value` is a number of seconds or an HTTP date, and `now` is the time since
/// 1970.
#[must_use]
pub fn parse(value: &str, now: Duration) -> Option<Duration> {
    let value = value.trim();
    if let Ok(seconds) = value.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = httpdate::parse_http_date(value).ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(date.saturating_sub(now))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_is_seconds_or_a_date() {
        let values = [" 7 ", "Thu, 01 Jan 1970 00:02:00 GMT", "Thu, 01 Jan 1970 00:00:01 GMT", "-1", "soon"];
        let waits = values.map(|value| parse(value, Duration::from_secs(100)).map(|wait| wait.as_secs()));
        assert_eq!(waits, [Some(7), Some(20), Some(0), None, None]);
    }
}
