//! The search in the logs of many runs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What to look for, and in which runs.
// It lacks `Debug`, because the text may be a password.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LogSearch {
    /// Text within one line, of up to 1,000 characters. Case and colours are ignored, and no sign is special.
    pub text: String,
    /// Read only runs of this repository.
    #[serde(default)]
    pub repo: Option<String>,
    /// Read only the run with this id, and the other runs of its family of reruns.
    #[serde(default)]
    pub run: Option<String>,
    /// Read only the runs that this `search` of `listRuns` finds.
    #[serde(default)]
    pub search: Option<String>,
    /// Stop after this many logs with the text, from 1 to 500. The default is 50.
    #[serde(default)]
    pub limit: Option<usize>,
    /// The `next` of the previous answer.
    #[serde(default)]
    pub cursor: Option<String>,
}

/// What one request has read and found.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct LogSearchView {
    /// The logs that have the text, newest run first. A long log may appear again in the next answer.
    pub matches: Vec<LogMatchView>,
    /// The logs that could not be read. They may have the text.
    pub unread: Vec<UnreadLogView>,
    /// How much was searched.
    pub progress: LogSearchProgress,
    /// The `cursor` with which the search goes on; null if it has reached the oldest run.
    pub next: Option<String>,
}

/// How much a search has read.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize, JsonSchema)]
pub struct LogSearchProgress {
    /// Number of logs that were searched.
    pub logs: usize,
    /// Bytes of output that were searched.
    pub bytes: u64,
    /// Number of logs that have the text.
    pub matching_logs: usize,
    /// Number of logs that could not be read.
    pub unread_logs: usize,
    /// Number of logs that have expired or were deleted.
    pub removed_logs: usize,
    /// When the last run that was looked at was created, in milliseconds since 1970.
    pub reached_at: Option<u64>,
}

impl LogSearchProgress {
    /// Adds the next request of the same search.
    pub fn include(&mut self, later: Self) {
        // A page gets the earlier figures from the browser.
        self.logs = self.logs.saturating_add(later.logs);
        self.bytes = self.bytes.saturating_add(later.bytes);
        self.matching_logs = self.matching_logs.saturating_add(later.matching_logs);
        self.unread_logs = self.unread_logs.saturating_add(later.unread_logs);
        self.removed_logs = self.removed_logs.saturating_add(later.removed_logs);
        self.reached_at = later.reached_at.or(self.reached_at);
    }
}

impl std::fmt::Display for LogSearchProgress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let matching = common::text::count(self.matching_logs, "log");
        write!(f, "{matching}; searched {} ({})", self.logs, common::size::format(self.bytes))?;
        if let Some(at) = self.reached_at {
            let time = common::text::rfc3339(at);
            write!(f, ", back to {}", time.split('T').next().unwrap_or_default())?;
        }
        if self.unread_logs > 0 {
            write!(f, "; {} more could not be read", self.unread_logs)?;
        }
        if self.removed_logs > 0 {
            write!(f, "; {} more expired or deleted", self.removed_logs)?;
        }
        Ok(())
    }
}

/// The log of one attempt.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct SearchedLogView {
    /// Id of the run.
    pub run: String,
    /// The run as `REPO#NUMBER`, or its id if it has no such name.
    pub run_name: String,
    /// Id of the job.
    pub job: String,
    /// Key of the job within its run.
    pub job_key: String,
    /// Number of the attempt, from 1.
    pub attempt: u16,
    /// When the run was created, in milliseconds since 1970.
    pub created_at: u64,
}

/// A log that has the text.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct LogMatchView {
    /// Which log it is.
    pub log: SearchedLogView,
    /// Its first 10 lines with the text.
    pub lines: Vec<MatchingLineView>,
    /// True if further lines have the text.
    pub has_more_lines: bool,
}

/// A line that has the text.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct MatchingLineView {
    /// Number of the line, from 1; null if only the attempt's stored errors or annotations have the text.
    pub number: Option<u64>,
    /// Up to 100 characters before the text.
    pub before: String,
    /// The text as the log has it.
    pub text: String,
    /// Up to 100 characters after the text.
    pub after: String,
}

/// A log that could not be read.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct UnreadLogView {
    /// Which log it is.
    pub log: SearchedLogView,
    /// Why it could not be read.
    pub reason: String,
}
