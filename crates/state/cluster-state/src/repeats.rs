//! Finds the jobs that may have run before a restore, and must not be repeated unasked.

use domain::planted_bugs::{Rule, is_lifted};
use domain::{Capability, Job, JobForm, JobId, Outcome, RepoId, Timestamp};

use crate::ClusterState;

/// A repository has this name in `seen_refs` from a restore until its refs have been compared with the forge's.
/// It is no ref, and sorts before all refs.
pub const CATCHING_UP_MARKER: &str = "(restored)";

/// Names the values of the table `possible_repeats`, which stores a `bool` for each run.
pub struct RepeatApproval;

impl RepeatApproval {
    /// The run's unsafe jobs wait for a person.
    pub const PENDING: bool = false;
    /// A person has approved the whole run. That does not cover the runs that follow it.
    pub const GIVEN: bool = true;
}

impl ClusterState {
    /// Returns whether a job needs a person's approval, because it may have run already.
    #[must_use]
    pub fn is_risky_repeat(&self, id: JobId) -> bool {
        self.possible_repeats.get(&id.run) == Some(&RepeatApproval::PENDING)
            && self.needs_person_to_repeat(id)
    }

    /// Returns the open jobs that a restore of this state would leave to a person. Cost: O(jobs).
    pub fn open_unsafe_jobs(&self) -> impl Iterator<Item = JobId> {
        let open = self.jobs.iter().filter(|(_, job)| job.outcome().is_none() && !job.cancel_requested);
        open.map(|(id, _)| *id).filter(|id| self.needs_person_to_repeat(*id))
    }

    fn needs_person_to_repeat(&self, id: JobId) -> bool {
        let runs_steps = self.jobs.get(&id).is_some_and(|job| !matches!(job.form, JobForm::Group { .. }));
        // A rollback must not answer a deployment that was only rejected, or lost in the restore.
        let was_cut_off = |needed: JobId| {
            self.jobs.get(&needed).and_then(Job::outcome).is_some_and(Outcome::is_failure)
                && !self.reviews.contains(&needed)
                && !self.is_repeatable_without_marks(needed)
        };
        let is_unsafe = || {
            !self.is_repeatable_without_marks(id)
                || self.needed_jobs(id).into_iter().flat_map(|id| self.with_members(id)).any(was_cut_off)
        };
        runs_steps && is_unsafe() && !is_lifted(Rule::RepeatsWait)
    }

    /// The backup lacks the marks that the old cluster has committed since.
    fn is_repeatable_without_marks(&self, id: JobId) -> bool {
        if !self.release.has(Capability::Marks) {
            return self.seems_safe_to_run_twice(id);
        }
        let Some(job) = self.jobs.get(&id) else { return false };
        let may_have_acted = self.may_be_marked(id) || self.is_marked(id);
        job.retry.lost
            && self.cause_in_settings(id).is_none()
            && (job.retry.asks_after_loss() || !may_have_acted)
    }

    fn with_members(&self, group: JobId) -> impl Iterator<Item = JobId> {
        let jobs = self.jobs_of(group.run).map(|(id, _)| id);
        jobs.filter(move |id| self.job_and_enclosing_groups(*id).any(|one| one == group))
    }

    /// Returns whether something that happened at this time may have reached the old cluster.
    #[must_use]
    pub fn is_before_restore(&self, at: Timestamp) -> bool {
        self.restore.get(&()).is_some_and(|restore| at <= restore.at)
    }

    /// Returns whether the changes that comparing finds may be from before the restore.
    #[must_use]
    pub fn is_catching_up(&self, repo: RepoId) -> bool {
        self.seen_refs.contains(&(repo, CATCHING_UP_MARKER.into()))
    }

    #[must_use]
    pub fn is_drill(&self) -> bool {
        self.restore.get(&()).is_some_and(|restore| restore.is_drill)
    }
}
