//! What jobs have used, and what workflows have cost.

use common::{duration, size};
use domain::Attempt;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a job's own container has used, without its services and its Docker engine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ResourceUseView {
    /// Processor time in milliseconds.
    pub processor_millis: u64,
    /// The most memory at one time in MiB, without cached files.
    pub peak_memory_mib: u32,
}

impl ResourceUseView {
    #[must_use]
    pub fn of_attempt(attempt: &Attempt) -> Option<Self> {
        let used = attempt.resource_use()?;
        Some(Self { processor_millis: used.processor_millis, peak_memory_mib: used.peak().memory_mib })
    }

    /// Returns a few words for people.
    #[must_use]
    pub fn describe(&self) -> String {
        let memory = size::format(u64::from(self.peak_memory_mib) << 20);
        format!(
            "{} of processor time, and at most {memory} of memory",
            duration::format(self.processor_millis)
        )
    }
}

/// What builds have cost.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct UsageView {
    /// The newest month first, and within it the most machine time.
    pub items: Vec<UsageRow>,
    /// Jobs whose size is far from what their last runs have needed.
    pub sizes: Vec<SizeAdvice>,
    /// Failing schedules, commits that were built twice, and the hours in which people waited. Null without `waste=true`.
    pub waste: Option<super::WasteView>,
}

/// The attempts of one workflow that ended in one month.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct UsageRow {
    /// The month in UTC, as `2026-03`.
    pub month: String,
    /// Name of the repository; empty for ad hoc jobs.
    pub repo: String,
    /// Path of the workflow file; empty for ad hoc jobs, and for the workflows beyond a repository's first 200.
    pub workflow: String,
    /// Number of attempts.
    pub attempts: u64,
    /// Number of them that have succeeded. Releases before 0.5 did not count them.
    pub succeeded: u64,
    /// Number of them that have failed, timed out or were lost. Releases before 0.5 did not count them.
    pub failed: u64,
    /// How long they held their slots, in seconds.
    pub machine_seconds: u64,
    /// How long they waited in the queue, in seconds.
    pub waiting_seconds: u64,
    /// Their processor time in seconds.
    pub processor_seconds: u64,
}

/// A job whose size is far from its need.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct SizeAdvice {
    /// Name of the repository.
    pub repo: String,
    /// Path of the workflow file.
    pub workflow: String,
    /// Key of the job.
    pub key: String,
    /// ID of the job in its newest run.
    pub job: String,
    /// What it has and what it needs, in words.
    pub advice: String,
}
