//! Formats timestamps for tables. All timestamps are Unix times in milliseconds.

use std::time::{SystemTime, UNIX_EPOCH};

use common::{duration, text};

/// Returns the current Unix time in milliseconds.
#[must_use]
pub fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

/// Formats the time elapsed since `at`, or `-` for `None`.
#[must_use]
pub fn age(at: Option<u64>) -> String {
    at.map_or_else(|| "-".to_owned(), |at| duration::format(now().saturating_sub(at)))
}

/// Formats a past or future time relative to now, or `-` for `None`.
#[must_use]
pub fn relative(at: Option<u64>) -> String {
    at.map_or_else(|| "-".to_owned(), |at| text::relative(at, now()))
}

/// Formats the duration between `from` and `to`. Uses the current time if `to` is `None`, and returns `-` if
/// `from` is.
#[must_use]
pub fn elapsed(from: Option<u64>, to: Option<u64>) -> String {
    from.map_or_else(|| "-".to_owned(), |from| duration::format(to.unwrap_or_else(now).saturating_sub(from)))
}
