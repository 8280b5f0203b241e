//! Tells a run's checks from the deployments that wait for a person (docs/adr/0103).

use std::collections::BTreeSet;

use domain::planted_bugs::{Rule, is_lifted};
use domain::{Capability, Job, JobId, JobState, Outcome, Run, RunId};

use crate::{ClusterState, HoldReason};

impl ClusterState {
    /// Returns whether a run counts as passed on its ref, although its deployments wait or were rejected.
    #[must_use]
    pub fn has_passed_up_to_deployments(&self, id: RunId, run: &Run) -> bool {
        if !self.separates_deployments() || !matches!(run.outcome, None | Some(Outcome::Failed)) {
            return false;
        }
        let stopped =
            self.jobs_of(id).filter(|(id, job)| job.environment.is_some() && self.is_stopped(*id, job));
        let stopped = BTreeSet::from_iter(stopped.map(|(id, _)| id.index));
        if stopped.is_empty() {
            return false;
        }

        let behind = self.jobs_behind(id, &stopped);
        let others = self.leaf_jobs(id).filter(|(id, _)| !stopped.contains(&id.index));
        let (later, earlier): (Vec<_>, Vec<_>) = others.partition(|(id, _)| behind.contains(&id.index));
        // The rerun of a failed deployment passes no check, and so mends nothing.
        let is_news =
            |(id, job): &(JobId, &Job)| job.result() == Some(Outcome::Succeeded) && !self.reused.contains(id);
        let has_passed =
            earlier.iter().all(|(id, job)| job.outcome().is_some() && !self.went_wrong(*id, job))
                && earlier.iter().any(is_news)
                && !later.iter().any(|(id, job)| self.went_wrong(*id, job));

        // A check that waits for the deployment has not passed. The others can only mend a failure of their own.
        let has_later_check = later.iter().any(|(_, job)| job.environment.is_none());
        let latest = self.series_of(run).and_then(|series| self.latest_results.get(&series));
        let standing = latest.and_then(|latest| latest.verdict.as_deref());
        let mends_failure = standing.is_some_and(|one| one.is_red() && !*one.has_failed_after_deployment);
        has_passed && (!has_later_check || mends_failure)
    }

    /// Returns whether a run has failed only by rejections, which say nothing about its ref.
    #[must_use]
    pub fn is_excused_on_ref(&self, run: RunId) -> bool {
        let mut failures = self.lasting_failures(run).peekable();
        self.separates_deployments()
            && failures.peek().is_some()
            && failures.all(|(id, _)| self.is_rejected_job(id))
    }

    /// Returns whether a job without an environment has failed behind one that has one.
    #[must_use]
    pub fn has_failed_after_deployment(&self, run: RunId) -> bool {
        let deployments = self.jobs_of(run).filter(|(_, job)| job.environment.is_some());
        let behind = self.jobs_behind(run, &deployments.map(|(id, _)| id.index).collect());
        let is_later_check =
            |(id, job): (JobId, &Job)| behind.contains(&id.index) && job.environment.is_none();
        let mut failed = self
            .leaf_jobs(run)
            .filter(|(id, job)| job.outcome() != Some(Outcome::Cancelled) && self.went_wrong(*id, job));
        self.separates_deployments() && failed.any(is_later_check)
    }

    /// Returns whether a check has failed behind a run's deployments to an environment. A check that also comes after a
    /// later deployment elsewhere tests that one.
    #[must_use]
    pub fn has_failed_check_of(&self, run: RunId, environment: &str) -> bool {
        let environment = environment.to_lowercase();
        self.has_failed_check_in(run, &environment)
            && self.has_failed_check_in(self.last_rerun_of_checks(run, &environment), &environment)
    }

    /// Returns the last rerun with a result that has kept a run's deployments to an environment, or else the run.
    fn last_rerun_of_checks(&self, run: RunId, environment: &str) -> RunId {
        let deploys_again = |(id, job): (JobId, &Job)| {
            job.environment.as_deref().is_some_and(|own| own.to_lowercase() == environment)
                && job.outcome() != Some(Outcome::Skipped)
                && !self.skips_deployment(id)
                && !self.reused.contains(&id)
        };

        let mut kept = BTreeSet::from([run]);
        let mut last = run;
        for (id, rerun) in self.run_family(run) {
            let keeps_deployments = rerun.rerun_of.is_some_and(|of| kept.contains(&of))
                && self.rollback_of(id) == self.rollback_of(run)
                && !self.jobs_of(id).any(deploys_again);
            if keeps_deployments {
                kept.insert(id);
            }
            if keeps_deployments && rerun.outcome.is_some_and(|outcome| outcome != Outcome::Cancelled) {
                last = id;
            }
        }
        last
    }

    /// `environment` is in lower case.
    fn has_failed_check_in(&self, run: RunId, environment: &str) -> bool {
        let is_elsewhere =
            |job: &Job| job.environment.as_deref().is_some_and(|own| own.to_lowercase() != environment);
        let deploys = |id: JobId, job: &Job| {
            job.environment.is_some() && job.outcome() != Some(Outcome::Skipped) && !self.skips_deployment(id)
        };
        let failed_checks = Vec::from_iter(self.leaf_jobs(run).filter(|(id, job)| {
            job.outcome() != Some(Outcome::Cancelled)
                && self.went_wrong(*id, job)
                && !is_elsewhere(job)
                && !deploys(*id, job)
        }));
        if failed_checks.is_empty() {
            return false;
        }

        let deployments = Vec::from_iter(self.jobs_of(run).filter(|(id, job)| deploys(*id, job)));
        let own = deployments.iter().filter(|(_, job)| !is_elsewhere(job));
        let behind = self.jobs_behind(run, &own.map(|(id, _)| id.index).collect());
        let later = deployments.iter().filter(|(id, job)| is_elsewhere(job) && behind.contains(&id.index));
        let behind_later = self.jobs_behind(run, &later.map(|(id, _)| id.index).collect());
        failed_checks.iter().any(|(id, _)| behind.contains(&id.index) && !behind_later.contains(&id.index))
    }

    /// Returns when the last of a run's jobs has ended that waited for no reviewer. None if all jobs have waited for one,
    /// or none.
    #[must_use]
    pub fn end_before_reviews(&self, run: RunId) -> Option<domain::Timestamp> {
        let is_reviewed = |id: &JobId| self.reviews.contains(id) || self.is_rejected_job(*id);
        let reviewed =
            BTreeSet::from_iter(self.jobs_of(run).map(|(id, _)| id).filter(is_reviewed).map(|id| id.index));
        if reviewed.is_empty() {
            return None;
        }

        let behind = self.jobs_behind(run, &reviewed);
        let is_earlier = |id: JobId| !reviewed.contains(&id.index) && !behind.contains(&id.index);
        let ends = self.leaf_jobs(run).filter(|(id, _)| is_earlier(*id)).map(|(_, job)| job.finished_at);
        ends.max()
    }

    /// A job that waits for its concurrency group or its next try runs soon, and may be a test.
    fn is_stopped(&self, id: JobId, job: &Job) -> bool {
        let waits = || matches!(self.hold_reason(id), Some(HoldReason::Review | HoldReason::WaitTimer));
        job.state == JobState::Held && waits() || self.is_rejected_job(id)
    }

    fn separates_deployments(&self) -> bool {
        self.release.has(Capability::SeparateDeployments) && !is_lifted(Rule::ChecksDecideRef)
    }

    fn went_wrong(&self, id: JobId, job: &Job) -> bool {
        job.outcome() == Some(Outcome::Cancelled)
            || job.outcome().is_some_and(Outcome::is_failure) && !self.is_failure_allowed(id)
    }

    /// Returns the jobs of a run, without the groups that have members.
    fn leaf_jobs(&self, run: RunId) -> impl Iterator<Item = (JobId, &Job)> {
        let groups = BTreeSet::from_iter(self.jobs_of(run).filter_map(|(_, job)| job.group));
        self.jobs_of(run).filter(move |(id, _)| !groups.contains(&id.index))
    }

    /// Returns the jobs that cannot start before one of `first` has ended.
    pub(crate) fn jobs_behind(&self, run: RunId, first: &BTreeSet<u16>) -> BTreeSet<u16> {
        let with_groups = |index: u16| self.job_and_enclosing_groups(JobId { run, index }).map(|id| id.index);
        let mut blocking = BTreeSet::from_iter(first.iter().copied().flat_map(with_groups));
        let mut behind = BTreeSet::new();
        loop {
            let known = behind.len();
            for (id, job) in self.jobs_of(run) {
                let waits = job.needs.iter().any(|need| blocking.contains(need))
                    || job.group.is_some_and(|group| behind.contains(&group));
                if waits && behind.insert(id.index) {
                    blocking.extend(with_groups(id.index));
                }
            }
            if behind.len() == known {
                return behind;
            }
        }
    }
}
