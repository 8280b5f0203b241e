//! The times in front of the lines of a log.

use chrono::{DateTime, SecondsFormat};

/// Formats milliseconds since 1970 like `2026-01-31T09:05:00.250Z`.
pub fn timestamp(at: u64) -> String {
    let time = i64::try_from(at).ok().and_then(DateTime::from_timestamp_millis);
    time.unwrap_or_default().to_rfc3339_opts(SecondsFormat::Millis, true)
}

/// Prefixes each line of output with a timestamp.
#[derive(Debug, Default)]
pub struct LineTimestamper {
    within_line: bool,
}

impl LineTimestamper {
    /// Appends `output` to `out`, and inserts the timestamp `at` wherever a line begins.
    pub fn push(&mut self, at: u64, output: &[u8], out: &mut Vec<u8>) {
        let stamp = timestamp(at) + " ";
        for line in output.split_inclusive(|byte| *byte == b'\n') {
            if !std::mem::replace(&mut self.within_line, !line.ends_with(b"\n")) {
                out.extend_from_slice(stamp.as_bytes());
            }
            out.extend_from_slice(line);
        }
    }
}
