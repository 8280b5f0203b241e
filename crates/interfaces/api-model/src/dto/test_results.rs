//! How the tests of a job have ended, and those of a repository over time.

use domain::TestSummary;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::names::ULID;

/// How the tests of a job have ended. Only `failed` is known if the job left no report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TestCounts {
    /// Number of failed tests.
    pub failed: u32,
    /// Number of tests that failed, and passed when their runner tried them again.
    pub flaky: Option<u32>,
    /// Number of tests that passed at once.
    pub passed: Option<u32>,
    /// Number of skipped tests.
    pub skipped: Option<u32>,
    /// Name of the first failed test, up to 120 characters.
    pub first_failed: Option<String>,
}

impl TestCounts {
    pub(super) fn from_summary(summary: &TestSummary) -> Self {
        let known = |count| summary.is_from_reports.then_some(count);
        Self {
            failed: summary.failed,
            flaky: known(summary.flaky),
            passed: known(summary.passed),
            skipped: known(summary.skipped),
            first_failed: Some(summary.first_failed.clone()).filter(|name| !name.is_empty()),
        }
    }

    /// Returns the counts for people, such as `2 failed, 238 passed`.
    #[must_use]
    pub fn describe(&self) -> String {
        let all = [
            (Some(self.failed), "failed"),
            (self.flaky, "flaky"),
            (self.passed, "passed"),
            (self.skipped, "skipped"),
        ];
        let shown =
            all.iter().filter_map(|(count, word)| Some(format!("{} {word}", count.filter(|n| *n > 0)?)));
        Vec::from_iter(shown).join(", ")
    }
}

/// The flakiest and slowest tests of a repository, and the times of its workflows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RepoTestsView {
    /// Name of the repository.
    pub repo: String,
    /// Number of runs that this is based on: the last 500, without trials, shadow runs and the runs of outsiders.
    pub runs: u32,
    /// Up to 20 tests that both passed and failed on one commit, the most frequent first.
    pub flaky: Vec<FlakyTestView>,
    /// Up to 20 tests from the last report of each job, the slowest first.
    pub slowest: Vec<SlowTestView>,
    /// The workflows that have succeeded, by path.
    pub workflows: Vec<WorkflowTimesView>,
    /// Number of attempts whose results are left out, because they are too many or no node could provide them.
    pub unread: u32,
}

/// A test that both passed and failed on one commit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FlakyTestView {
    /// Name of the test.
    pub name: String,
    /// Number of commits on which that happened.
    pub commits: u32,
    /// Key of the job in which it last happened.
    pub job: String,
    /// ID of that job's run.
    #[schemars(extend("pattern" = ULID))]
    pub run: String,
}

/// A slow test.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SlowTestView {
    /// Name of the test.
    pub name: String,
    /// How long it took, in milliseconds.
    pub millis: u32,
    /// Key of its job.
    pub job: String,
}

/// How long the successful runs of a workflow took, from their creation. Reruns are left out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WorkflowTimesView {
    /// Path of the workflow file.
    pub path: String,
    /// The times of up to 40 runs in milliseconds, oldest first.
    pub millis: Vec<u64>,
    /// The median of the newer half.
    pub median_millis: u64,
    /// The median of the older half; null if there are fewer than four runs.
    pub earlier_median_millis: Option<u64>,
}

impl WorkflowTimesView {
    /// Returns the median of all the runs.
    #[must_use]
    pub fn median(&self) -> u64 {
        let mut sorted = self.millis.clone();
        sorted.sort_unstable();
        let Some(upper) = sorted.get(sorted.len() / 2) else { return 0 };
        sorted[(sorted.len() - 1) / 2].midpoint(*upper)
    }

    /// Returns the change of the median for people, such as `+12 %`.
    #[must_use]
    pub fn describe_change(&self) -> Option<String> {
        let earlier = self.earlier_median_millis.filter(|millis| *millis > 0)?;
        Some(format!("{:+} %", ((self.median_millis as f64 / earlier as f64 - 1.0) * 100.0).round() as i64))
    }
}
