//! Estimates what the order of runs needs. The proposer does that, so that a later release can estimate otherwise.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use domain::{
    Condition, Event, JOBS_PER_TURN, JobForm, JobId, MIN_JOB_SECONDS, NewJob, NewRun, Outcome, QueueHints,
    RepoId, UNKNOWN_JOB_SECONDS,
};
use siphasher::sip::SipHasher13;

use crate::ClusterState;
use crate::effects::mark_effects;
use crate::usual_times::EarlierJobs;

/// How many of the repository's runs are searched for the earlier pushes to a ref.
const SEARCHED_RUNS: usize = 1000;
/// The previous push may not have got as far as a job, so a few earlier ones count too.
const SEARCHED_PUSHES: usize = 4;

pub(super) fn text_hash(text: &str) -> u64 {
    SipHasher13::new().hash(text.as_bytes())
}

fn job_seconds(run: &NewRun, earlier: &EarlierJobs<'_>) -> Vec<u64> {
    let needs_node =
        |job: &&NewJob| job.condition != Condition::Never && !matches!(job.form, JobForm::Group { .. });
    let seconds = |job: &NewJob| {
        let usual = earlier.own_millis(&job.key, job.form);
        usual.map_or(UNKNOWN_JOB_SECONDS, |millis| (millis / 1000).max(MIN_JOB_SECONDS))
    };
    run.jobs.iter().filter(needs_node).map(seconds).collect()
}

impl ClusterState {
    /// Sets the effects of the jobs, the longest paths and the [`QueueHints`] of all runs of an event.
    pub fn estimate_runs(&self, repo: RepoId, event: &Event, runs: &mut [NewRun]) {
        let mut times = Vec::new();
        for run in runs.iter_mut() {
            self.keep_groups_readable(run.concurrency.as_mut(), &mut run.jobs);
            let earlier = EarlierJobs::before(self, run.id, Some(repo), &run.path);
            self.estimate_paths(run, &earlier);
            times.push(job_seconds(run, &earlier));
        }

        let sum_if_small =
            |times: &Vec<u64>| if times.len() <= JOBS_PER_TURN { times.iter().sum::<u64>() } else { 0 };
        let small_seconds: u64 = times.iter().map(sum_if_small).sum();
        for (run, own) in runs.iter_mut().zip(&times).filter(|(_, own)| !own.is_empty()) {
            mark_effects(event, &format!("{} {}", run.name, run.path), &mut run.jobs, &run.specs);
            let hints = QueueHints {
                job_seconds: own.iter().sum::<u64>() / own.len() as u64,
                sibling_seconds: small_seconds - sum_if_small(own),
                failed_jobs: self.failed_job_hashes(repo, event, &run.path),
                targets: self.order_targets(repo, event, run),
            };
            *run.hints = Some(Arc::new(hints));
        }
    }

    fn failed_job_hashes(&self, repo: RepoId, event: &Event, path: &str) -> Vec<u64> {
        let earlier = self.runs_of([repo], Bound::Unbounded).take(SEARCHED_RUNS).filter(|(id, run)| {
            *run.path == *path
                && run.event.kind == event.kind
                && run.event.git_ref == event.git_ref
                && self.purpose(*id).starts_workflows()
        });
        let mut decided = BTreeSet::new();
        let mut failed = Vec::new();
        for (id, job) in earlier.take(SEARCHED_PUSHES).flat_map(|(run, _)| self.jobs_of(run)) {
            let has_failed = job.form == JobForm::Job && job.result().is_some_and(Outcome::is_failure);
            let has_result = has_failed || job.result() == Some(Outcome::Succeeded);
            if has_result && decided.insert(&*job.key) && has_failed {
                failed.push(id);
            }
        }
        let jobs = self.with_needed_jobs(failed).into_iter().filter_map(|id| self.jobs.get(&id));
        Vec::from_iter(BTreeSet::from_iter(jobs.map(|job| text_hash(&job.key))))
    }

    fn with_needed_jobs(&self, mut open: Vec<JobId>) -> BTreeSet<JobId> {
        let mut found = BTreeSet::new();
        while let Some(id) = open.pop() {
            if !found.insert(id) {
                continue;
            }
            for job in self.job_and_enclosing_groups(id).filter_map(|id| self.jobs.get(&id)) {
                open.extend(job.needs.iter().map(|&index| JobId { index, ..id }));
            }
            if self.jobs.get(&id).is_some_and(|job| job.form != JobForm::Job) {
                open.extend(self.members(id.run, id.index).map(|(member, _)| member));
            }
        }
        found
    }
}
