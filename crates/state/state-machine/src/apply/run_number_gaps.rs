//! Estimates how many run numbers the old cluster has given out since its backup, and skips them (docs/adr/0077).
//!
//! Workflows make versions from their numbers, and a part of a version may have only 16 bits. So each counter gets a
//! gap that follows from its own runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::ClusterState;
use domain::limits::DAY_MILLIS;
use domain::planted_bugs::{Rule, is_lifted};
use domain::{RepoId, shared_str};

/// Covers a burst of runs just after the backup, and a clock that is somewhat behind.
const MIN_GAP: u64 = 1000;
/// Multiplies the square root of the backup's age in seconds.
const AGE_FACTOR: u64 = 4;
/// Allows for days that are this many times as busy as the busiest one in the backup.
const MARGIN: u64 = 2;
const WORKING_DAYS_PER_MONTH: u64 = 20;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Counter {
    /// None for ad hoc jobs.
    Repo(Option<RepoId>),
    /// The empty path stands for the workflows that have no counter yet.
    Workflow(RepoId, Arc<str>),
}

/// How many numbers each counter of runs skips. The default skips none.
#[derive(Debug, Clone, Default)]
pub struct RunNumberGaps {
    common: u64,
    /// Added to `common`.
    own: BTreeMap<Counter, u64>,
}

impl RunNumberGaps {
    #[must_use]
    pub fn fixed(gap: u64) -> Self {
        Self { common: gap, own: BTreeMap::new() }
    }

    /// `state` is that of a backup, which is `age_millis` old.
    #[must_use]
    pub fn estimate(state: &ClusterState, age_millis: u64) -> Self {
        // Every gap grows with time, so that a second restore of one backup passes the numbers of the first. A square
        // root grows quickly while the backup is new, and stays small when it is old.
        let common = MIN_GAP + (AGE_FACTOR.pow(2) * (age_millis / 1000)).isqrt();

        let mut own = BTreeMap::new();
        for (counter, runs) in runs_of_busiest_days(state) {
            // The runs of a whole day may come within a few hours.
            let gap = runs + (MARGIN * runs).saturating_mul(age_millis) / DAY_MILLIS;
            if let Counter::Workflow(repo, _) = counter {
                // A new or renamed workflow may be as busy as any other.
                let of_new = own.entry(Counter::Workflow(repo, shared_str(""))).or_default();
                *of_new = gap.max(*of_new);
            }
            own.insert(counter, gap);
        }
        Self { common, own }
    }

    /// Returns the most that any `github.run_number` skips.
    #[must_use]
    pub fn largest_of_workflows(&self) -> u64 {
        let of_workflows = self.own.keys().filter(|counter| matches!(counter, Counter::Workflow(..)));
        of_workflows.map(|counter| self.gap(counter)).max().unwrap_or(self.common)
    }

    fn gap(&self, counter: &Counter) -> u64 {
        self.common + self.own.get(counter).copied().unwrap_or(0)
    }

    pub(super) fn skip(&self, state: &mut ClusterState) {
        if self.common == 0 || is_lifted(Rule::RunNumberGap) {
            return;
        }

        for (id, _) in state.repos.clone().iter() {
            state.repos.update(id, |repo| repo.next_number += self.gap(&Counter::Repo(Some(*id))));
            // Workflows that are newer than the backup begin at the entry without a path.
            let key = (*id, shared_str(""));
            state.workflow_runs.insert(key.clone(), state.workflow_runs.get(&key).copied().unwrap_or(0));
        }
        for (key @ (repo, path), last) in state.workflow_runs.clone().iter() {
            let gap = self.gap(&Counter::Workflow(*repo, Arc::clone(path)));
            state.workflow_runs.insert(key.clone(), last + gap);
        }
        state.ad_hoc_number += self.gap(&Counter::Repo(None));
    }
}

/// Counts runs, because a migration or an earlier restore may have raised the counters themselves.
fn runs_of_busiest_days(state: &ClusterState) -> BTreeMap<Counter, u64> {
    let mut days = BTreeMap::<(Counter, u64), u64>::new();
    for (_, run) in state.runs.iter() {
        let day = state.now.millis_since(run.created_at) / DAY_MILLIS;
        *days.entry((Counter::Repo(run.repo), day)).or_default() += 1;
        if let Some(repo) = run.repo.filter(|repo| state.repos.contains(repo) && !run.path.is_empty()) {
            *days.entry((Counter::Workflow(repo, Arc::clone(&run.path)), day)).or_default() += 1;
        }
    }

    let mut busiest = BTreeMap::new();
    for ((counter, _), runs) in days {
        let most = busiest.entry(counter).or_default();
        *most = runs.max(*most);
    }

    let mut of_repos = BTreeMap::<RepoId, u64>::new();
    for ((repo, path), runs) in runs_of_working_days(state) {
        let most = busiest.entry(Counter::Workflow(repo, path)).or_default();
        *most = runs.max(*most);
        *of_repos.entry(repo).or_default() += runs;
    }
    for (repo, runs) in of_repos {
        let most = busiest.entry(Counter::Repo(Some(repo))).or_default();
        *most = runs.max(*most);
    }
    busiest
}

/// Estimates each workflow's runs on a working day of its last two months. A busy repository has only its last day's
/// runs in the state, and that may be a Sunday. Its usage outlasts them.
fn runs_of_working_days(state: &ClusterState) -> BTreeMap<(RepoId, Arc<str>), u64> {
    let mut samples = BTreeMap::<(RepoId, Arc<str>), Sample>::new();
    for (id, run) in state.runs.iter().filter(|(_, run)| run.open_jobs == 0) {
        let Some(repo) = run.repo else { continue };
        let sample = samples.entry((repo, Arc::clone(&run.path))).or_default();
        sample.runs += 1;
        sample.attempts +=
            state.jobs_of(*id).map(|(job, _)| state.attempts_of(job).count() as u64).sum::<u64>();
    }

    // The keys begin with the month, so the newest comes last.
    let mut months = BTreeMap::<(RepoId, Arc<str>), Vec<u64>>::new();
    for (key, usage) in state.usage.iter().filter(|(key, _)| !key.path.is_empty()) {
        if let Some(repo) = key.repo.filter(|repo| state.repos.contains(repo)) {
            months.entry((repo, Arc::clone(&key.path))).or_default().push(usage.attempts);
        }
    }

    let mut estimates = BTreeMap::new();
    for (workflow, months) in months {
        let attempts = months.into_iter().rev().take(2).max().unwrap_or(0);
        let sample = samples.get(&workflow).filter(|sample| sample.attempts > 0);
        let runs = sample.map_or(attempts, |sample| attempts.saturating_mul(sample.runs) / sample.attempts);
        estimates.insert(workflow, runs / WORKING_DAYS_PER_MONTH);
    }
    estimates
}

/// A workflow's finished runs in the state, which tell how many attempts one run takes.
#[derive(Default)]
struct Sample {
    runs: u64,
    attempts: u64,
}
