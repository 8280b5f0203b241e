//! The ages and times that `troupe logs --since` takes.

use api_model::log_times::timestamp;
use chrono::DateTime;
use client::internals::log_selection::parse_since;

#[test]
fn since_takes_ages_and_times() {
    let now = DateTime::parse_from_rfc3339("2026-01-31T15:00:00+01:00").unwrap();
    for (text, expected) in [
        ("90", "2026-01-31T13:58:30.000Z"),
        ("1h30m", "2026-01-31T12:30:00.000Z"),
        ("99999d", "1970-01-01T00:00:00.000Z"),
        ("14:05", "2026-01-31T13:05:00.000Z"),
        ("2026-01-30", "2026-01-29T23:00:00.000Z"),
        ("2026-01-30 14:05:07", "2026-01-30T13:05:07.000Z"),
        ("2026-01-30T14:05-02:00", "2026-01-30T16:05:00.000Z"),
        ("2026-01-30T14:05:07.250Z", "2026-01-30T14:05:07.250Z"),
        ("1700000000", "2023-11-14T22:13:20.000Z"),
        ("1700000000250", "2023-11-14T22:13:20.250Z"),
    ] {
        assert_eq!(parse_since(text, &now).map(timestamp).as_deref(), Ok(expected), "{text}");
    }
    for text in ["", "yesterday", "5ms", "1h30", "-5m", "25:00", "2026-02-30"] {
        let error = parse_since(text, &now).unwrap_err();
        assert!(error.starts_with("expected an age such as"), "{text}: {error}");
    }
}
