//! The command-line options that select part of a log, and their conversion to an API request.

use api_model::operations::logs::ReadLog;
use chrono::{DateTime, Local, NaiveDateTime, TimeZone};
use common::duration;
use domain::AttemptId;

#[derive(Debug, Clone, Default, clap::Args)]
pub struct LogSelection {
    /// Print only this step: its number from 1, its name, or a part of its name.
    #[arg(long, value_name = "STEP")]
    pub step: Option<String>,
    /// Print only output written since this time: an age such as 10m or 1h30m, or a time such as 14:05,
    /// "2026-01-31 14:05" or 2026-01-31T13:05:00Z. A time without a zone is local.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = |text: &str| parse_since(text, &Local::now()))]
    pub since: Option<u64>,
    /// Start with the last N lines of each job.
    #[arg(long, short = 'n', value_name = "N", allow_negative_numbers = true)]
    pub tail: Option<u64>,
    /// Put the time in UTC before each line.
    #[arg(long, short)]
    pub timestamps: bool,
}

impl LogSelection {
    /// Whether the selected output may skip parts of the log.
    pub fn has_gaps(&self) -> bool {
        self.step.is_some() || self.since.is_some()
    }

    /// Builds the request for an attempt's log. `--tail` applies only to a job's first request; later
    /// requests resume at `from`.
    pub fn to_operation(&self, attempt: AttemptId, from: u64, is_first: bool) -> ReadLog {
        ReadLog {
            job: attempt.job.to_string(),
            number: attempt.number,
            from: Some(from),
            step: self.step.clone(),
            since: self.since,
            tail: self.tail.filter(|_| is_first),
            timestamps: self.timestamps.then_some(true),
            ..ReadLog::default()
        }
    }
}

/// Parses an age or a time into milliseconds since 1970.
pub fn parse_since<Zone: TimeZone>(text: &str, now: &DateTime<Zone>) -> Result<u64, String> {
    let text = text.trim();
    // Treat very large numbers as Unix timestamps in milliseconds or seconds, not as ages of over 30 years.
    match text.parse::<u64>() {
        Ok(millis @ 1_000_000_000_000..) => return Ok(millis),
        Ok(seconds @ 1_000_000_000..) => return Ok(seconds * 1000),
        _ => {}
    }
    let millis = match duration::parse_seconds::<u64>(text) {
        Ok(age) => Some(now.timestamp_millis().saturating_sub_unsigned(age.saturating_mul(1000))),
        Err(_) => parse_time(text, now),
    };
    let expected = "expected an age such as 90s, 10m, 1h30m or 2d, or a time such as 14:05, 2026-01-31 or 2026-01-31T13:05:00Z";
    millis.map(|millis| millis.max(0) as u64).ok_or_else(|| expected.to_owned())
}

fn parse_time<Zone: TimeZone>(text: &str, now: &DateTime<Zone>) -> Option<i64> {
    let text = text.replacen('T', " ", 1);
    let completed = [format!("{text} 00:00"), format!("{} {text}", now.date_naive()), text];
    let parse = |text: &str, format: &str| match NaiveDateTime::parse_from_str(text, format) {
        Ok(local) => Some(now.timezone().from_local_datetime(&local).earliest()?.timestamp_millis()),
        Err(_) => Some(DateTime::parse_from_str(text, &format!("{format} %#z")).ok()?.timestamp_millis()),
    };
    completed.iter().find_map(|text| parse(text, "%F %T%.f").or_else(|| parse(text, "%F %R")))
}
