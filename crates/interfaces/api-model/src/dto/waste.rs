//! Machine time that was spent for nothing, and the hours in which people waited.

use common::duration;
use common::text::{count, rfc3339};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What the runs of the chosen month or year have wasted, or else those of the last 30 days.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct WasteView {
    /// Schedules whose last three or more runs have all failed; the most machine time first.
    pub failing_schedules: Vec<FailingScheduleView>,
    /// Workflows that built a commit both for a push and for a pull request; the most machine time first.
    pub built_twice: Vec<TwinBuildsView>,
    /// The hours of the day in which people's runs waited in the queue; the longest wait first.
    pub waiting_hours: Vec<WaitingHourView>,
    /// What the same runs have cost on each day; the oldest day first.
    pub days: Vec<UsageDayView>,
    /// If there are too many runs, the time of the oldest one that counts; otherwise null.
    pub cut_at: Option<u64>,
    /// Why some runs could not be read; otherwise null.
    pub error: Option<String>,
}

/// A schedule that keeps failing.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct FailingScheduleView {
    /// Name of the repository.
    pub repo: String,
    /// Path of the workflow file.
    pub workflow: String,
    /// The cron expression.
    pub cron: String,
    /// Number of runs in a row that have failed.
    pub runs: usize,
    /// Their machine time in seconds.
    pub machine_seconds: u64,
    /// ID of the newest one.
    pub last_run: String,
}

/// A workflow that builds commits twice.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct TwinBuildsView {
    /// Name of the repository.
    pub repo: String,
    /// Path of the workflow file.
    pub workflow: String,
    /// Number of commits.
    pub commits: usize,
    /// Machine time in seconds of the pushes' jobs that also ran for a pull request.
    pub machine_seconds: u64,
}

/// The waits in one hour of the day, summed over all days.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct WaitingHourView {
    /// The hour in UTC, from 0 to 23.
    pub hour: u8,
    /// Number of runs that waited.
    pub runs: usize,
    /// How long they had a job in the queue, in seconds.
    pub waiting_seconds: u64,
}

/// The sums of the attempts that ended on one day.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct UsageDayView {
    /// The day in UTC, as `2026-03-31`.
    pub day: String,
    /// Machine time in seconds.
    pub machine_seconds: u64,
    /// Number of attempts that succeeded.
    pub succeeded: u64,
    /// Number of attempts that failed, timed out or were lost.
    pub failed: u64,
}

impl WasteView {
    /// Returns a line for people about each finding, and about the runs that are left out.
    #[must_use]
    pub fn describe(&self) -> Vec<String> {
        let time = |seconds: u64| duration::format(seconds.saturating_mul(1000));
        let mut lines = Vec::from_iter(
            self.error.iter().map(|why| format!("some runs were not searched for waste: {why}")),
        );
        lines.extend(self.cut_at.map(|at| {
            format!("there are too many runs, so only those since {} were searched for waste", rfc3339(at))
        }));
        for FailingScheduleView { repo, workflow, cron, runs, machine_seconds, .. } in &self.failing_schedules
        {
            lines.push(format!(
                "schedule {cron:?} of {workflow} in {repo} has failed {runs} times in a row, \
                 which took {} of machine time; fix or remove it",
                time(*machine_seconds)
            ));
        }
        for TwinBuildsView { repo, workflow, commits, machine_seconds } in &self.built_twice {
            lines.push(format!(
                "{workflow} in {repo} built {} twice, for a push and a pull request, which took {} more \
                 machine time; list only your main branches in on.push.branches",
                count(*commits, "commit"),
                time(*machine_seconds)
            ));
        }
        for WaitingHourView { hour, runs, waiting_seconds } in &self.waiting_hours {
            lines.push(format!(
                "from {hour:02}:00 to {hour:02}:59 UTC, people waited {} for a machine, in {}",
                time(*waiting_seconds),
                count(*runs, "run")
            ));
        }
        lines
    }
}
