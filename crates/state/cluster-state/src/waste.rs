//! Finds failing schedules, commits that are built twice, the hours in which people wait, and the cost of each day
//! (docs/adr/0067).

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use domain::{EventKind, Job, JobId, JobState, Outcome, RepoId, Run, RunId, Timestamp, TrustLevel};

use crate::ClusterState;

const MIN_SCHEDULE_FAILURES: usize = 3;
/// Nobody minds a shorter wait, and even an idle cluster takes a moment to place a job.
const MIN_WAIT_MS: u64 = 10_000;
const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// Sums up runs one by one, so that they need not be in memory together.
#[derive(Debug, Default)]
pub struct WasteTally {
    /// By workflow and cron expression.
    schedules: BTreeMap<(RepoWorkflow, String), FailureStreak>,
    /// By workflow and commit.
    commits: BTreeMap<(RepoWorkflow, String), CommitBuilds>,
    hours: BTreeMap<u8, HourlyWait>,
    days: BTreeMap<Timestamp, DailyUsage>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RepoWorkflow {
    pub repo: RepoId,
    pub path: Arc<str>,
}

/// The runs of a schedule since its last success.
#[derive(Debug)]
pub struct FailureStreak {
    pub runs: usize,
    pub machine_millis: u64,
    pub last_run: RunId,
    has_reached_success: bool,
}

/// The machine time of each job that ran, by its key.
#[derive(Debug, Default)]
struct CommitBuilds {
    push: BTreeMap<String, u64>,
    pull_request: BTreeMap<String, u64>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct TwinBuilds {
    pub commits: usize,
    /// Of the jobs of the pushes that also ran for a pull request.
    pub machine_millis: u64,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct HourlyWait {
    pub runs: usize,
    pub millis: u64,
}

/// The sums of the attempts that ended on one day.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct DailyUsage {
    pub machine_millis: u64,
    pub succeeded: u64,
    pub failed: u64,
}

impl WasteTally {
    /// Runs must be added newest first.
    pub fn add(&mut self, state: &ClusterState, id: RunId, run: &Run, now: Timestamp) {
        self.add_usage(state, id);
        if is_awaited(run) {
            self.add_waits(own_jobs(state, id).filter_map(|(_, job)| last_wait(job, now)).collect());
        }

        let Some(repo) = run.repo.filter(|_| !run.event.is_trial()) else { return };
        let workflow = RepoWorkflow { repo, path: Arc::clone(&run.path) };
        if run.event.kind == EventKind::Schedule {
            self.add_scheduled_run(state, workflow, id, run);
        } else if run.rerun_of.is_none() {
            self.add_build(state, workflow, id, run);
        }
    }

    /// Returns each with its cron expression.
    pub fn failing_schedules(&self) -> impl Iterator<Item = (&RepoWorkflow, &str, &FailureStreak)> {
        let failing = self.schedules.iter().filter(|(_, streak)| streak.runs >= MIN_SCHEDULE_FAILURES);
        failing.map(|((workflow, cron), streak)| (workflow, cron.as_str(), streak))
    }

    #[must_use]
    pub fn twin_builds(&self) -> BTreeMap<&RepoWorkflow, TwinBuilds> {
        let mut all = BTreeMap::<_, TwinBuilds>::new();
        for ((workflow, _), builds) in &self.commits {
            let repeated = builds.push.iter().filter(|(key, _)| builds.pull_request.contains_key(*key));
            if let Some(millis) = repeated.map(|(_, millis)| *millis).reduce(u64::saturating_add) {
                let twins = all.entry(workflow).or_default();
                twins.commits += 1;
                twins.machine_millis += millis;
            }
        }
        all
    }

    /// Returns the waits by the hour of the day, in UTC.
    #[must_use]
    pub fn waiting_hours(&self) -> &BTreeMap<u8, HourlyWait> {
        &self.hours
    }

    /// Returns the usage by the start of its day, in UTC.
    #[must_use]
    pub fn days(&self) -> &BTreeMap<Timestamp, DailyUsage> {
        &self.days
    }

    fn add_usage(&mut self, state: &ClusterState, run: RunId) {
        for (_, attempt) in own_jobs(state, run).flat_map(|(job, _)| state.attempts_of(job)) {
            let Some(outcome) = attempt.outcome else { continue };
            let day = self.days.entry(Timestamp(attempt.finished_at.0 / DAY_MS * DAY_MS)).or_default();
            day.machine_millis += attempt.finished_at.millis_since(attempt.placed_at);
            day.succeeded += u64::from(outcome == Outcome::Succeeded);
            day.failed += u64::from(outcome.is_failure());
        }
    }

    fn add_scheduled_run(&mut self, state: &ClusterState, workflow: RepoWorkflow, id: RunId, run: &Run) {
        let cron = &run.event.title;
        let exists = state.triggers.get(&workflow.repo).is_some_and(|triggers| {
            triggers.schedules.iter().any(|one| *one.path == *run.path && one.cron == *cron)
        });
        let has_succeeded = run.outcome == Some(Outcome::Succeeded);
        let has_result = has_succeeded || run.outcome.is_some_and(Outcome::is_failure);
        if !has_result || !exists || state.is_workflow_disabled(workflow.repo, &run.path) {
            return;
        }
        let empty = FailureStreak { runs: 0, machine_millis: 0, last_run: id, has_reached_success: false };
        let streak = self.schedules.entry((workflow, cron.clone())).or_insert(empty);
        streak.has_reached_success |= has_succeeded;
        if !streak.has_reached_success {
            streak.runs += usize::from(run.rerun_of.is_none());
            streak.machine_millis +=
                own_jobs(state, id).map(|(id, _)| machine_millis(state, id)).sum::<u64>();
        }
    }

    fn add_build(&mut self, state: &ClusterState, workflow: RepoWorkflow, id: RunId, run: &Run) {
        let event = &run.event;
        // Tags and protected branches need builds of their own, even of a pull request's commit.
        let is_spare_push = event.kind == EventKind::Push
            && event.git_ref.starts_with("refs/heads/")
            && event.trust() != TrustLevel::ProtectedRef;
        if !is_spare_push && event.kind != EventKind::PullRequest {
            return;
        }
        let builds = self.commits.entry((workflow, event.commit.clone())).or_default();
        let times = if is_spare_push { &mut builds.push } else { &mut builds.pull_request };
        for (id, job) in own_jobs(state, id).filter(|(_, job)| job.attempts > 0) {
            *times.entry(job.key.to_string()).or_default() += machine_millis(state, id);
        }
    }

    /// Jobs of one run that wait side by side count once, because one person waits for them all.
    fn add_waits(&mut self, mut waits: Vec<Range<u64>>) {
        waits.sort_unstable_by_key(|wait| wait.start);
        let mut by_hour = BTreeMap::<u8, u64>::new();
        let mut at = 0_u64;
        for wait in waits {
            at = at.max(wait.start);
            while at < wait.end {
                let end = wait.end.min((at / HOUR_MS + 1) * HOUR_MS);
                *by_hour.entry((at / HOUR_MS % 24) as u8).or_default() += end - at;
                at = end;
            }
        }
        for (hour, millis) in by_hour {
            let sum = self.hours.entry(hour).or_default();
            sum.runs += 1;
            sum.millis += millis;
        }
    }
}

/// Returns whether a person probably waits for the run.
fn is_awaited(run: &Run) -> bool {
    use EventKind::{AdHoc, MergeGroup, PullRequest, PullRequestTarget, Push, WorkflowDispatch};
    let is_by_person = matches!(
        run.event.kind,
        Push | PullRequest | PullRequestTarget | MergeGroup | WorkflowDispatch | AdHoc
    );
    (is_by_person || run.rerun_of.is_some()) && run.event.shadow().is_none()
}

/// Leaves out the jobs that a rerun has reused.
fn own_jobs(state: &ClusterState, run: RunId) -> impl Iterator<Item = (JobId, &Job)> {
    state.jobs_of(run).filter(move |(id, _)| !state.reused.contains(id))
}

fn machine_millis(state: &ClusterState, job: JobId) -> u64 {
    let ended = state.attempts_of(job).filter(|(_, attempt)| attempt.outcome.is_some());
    ended.map(|(_, attempt)| attempt.finished_at.millis_since(attempt.placed_at)).sum()
}

/// Returns the job's last time in the queue, unless that was short.
fn last_wait(job: &Job, now: Timestamp) -> Option<Range<u64>> {
    let end = match job.state {
        JobState::Queued => now,
        JobState::Finished(Outcome::Cancelled) if job.placed_at < job.queued_at => job.finished_at,
        _ => job.placed_at,
    };
    (job.queued_at.0 > 0 && end.millis_since(job.queued_at) >= MIN_WAIT_MS).then_some(job.queued_at.0..end.0)
}
