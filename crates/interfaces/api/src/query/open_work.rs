//! Lists what waits or runs. None of it can have left the state, so these queries need no index.

use std::collections::BTreeMap;

use cluster_state::UnavailableNodes;
use domain::{Delivery, DeliveryId, Job, JobId, JobState, NodeId, Right, RunId, Subject, Timestamp};

use super::Queries;
use crate::problem::Problem;

impl Queries {
    /// Returns the unfinished runs, newest first. Leaves out side runs. Cost: O(runs).
    pub fn open_runs(&self) -> impl Iterator<Item = RunId> {
        let open = self.state.runs.iter().rev().filter(|(id, run)| {
            run.outcome.is_none() && self.can_see_run(**id) && !self.state.purpose(**id).is_side_run()
        });
        open.map(|(id, _)| *id)
    }

    /// Oldest first. Cost: O(jobs).
    pub fn held_jobs(&self) -> impl Iterator<Item = (&JobId, &Job)> {
        self.state.jobs.iter().filter(|(id, job)| job.state == JobState::Held && self.can_see_run(id.run))
    }

    pub fn jobs_on_node(&self, id: NodeId) -> impl Iterator<Item = (JobId, &Job)> {
        self.state.held_jobs(id).filter(|(job, _)| self.can_see_run(job.run))
    }

    /// Returns whether all nodes with slots are drained, and no pool could add another.
    pub(crate) fn is_drained(&self) -> bool {
        let mut runners = self.state.nodes.iter().filter(|(_, node)| node.capacity.slots > 0).peekable();
        self.state.pools.is_empty() && runners.peek().is_some() && runners.all(|(_, node)| node.drain)
    }

    pub(crate) fn is_open_job(&self, id: JobId) -> bool {
        self.can_see_run(id.run) && self.state.jobs.get(&id).is_some_and(|job| job.outcome().is_none())
    }

    pub(crate) fn is_queued(&self, id: JobId) -> bool {
        self.can_see_run(id.run) && self.state.turn_of(id).is_some()
    }

    /// Cost: O(queued jobs) for a limited token.
    pub fn queue_length(&self) -> usize {
        if self.sees_everything() {
            self.state.queue.len()
        } else {
            self.state.queue.iter().filter(|(key, ())| self.can_see_run(key.job.run)).count()
        }
    }

    /// Returns when the next jobs will probably start. Hidden jobs count, but are not in the answer.
    pub fn expected_starts(&self, now: Timestamp, absences: &UnavailableNodes) -> BTreeMap<JobId, Timestamp> {
        let mut starts = self.state.expected_starts(now, absences);
        starts.retain(|job, _| self.can_see_run(job.run));
        starts
    }

    /// Returns the deliveries that are not expanded yet, oldest first.
    pub fn pending_deliveries(&self) -> impl Iterator<Item = (DeliveryId, &Delivery)> {
        let all = self
            .state
            .pending_deliveries
            .iter()
            .filter_map(|(id, ())| Some((*id, self.state.deliveries.get(id)?)));
        all.filter(|(id, _)| self.can_see(Subject::Delivery(*id)))
    }

    pub fn pending_delivery_count(&self) -> usize {
        if self.sees_everything() {
            self.state.pending_deliveries.len()
        } else {
            self.pending_deliveries().count()
        }
    }

    /// Returns the runs that wait for an approval which the caller may give, oldest first.
    pub fn runs_to_approve(&self) -> impl Iterator<Item = RunId> {
        self.state
            .unapproved
            .iter()
            .map(|(id, ())| *id)
            .filter(|id| self.has_right(Right::Submit, Subject::Run(*id)))
    }

    /// Returns the jobs that wait for a review which the caller may give, oldest first.
    pub fn jobs_to_review(&self) -> impl Iterator<Item = JobId> {
        self.state.reviews.iter().map(|(id, _)| *id).filter(|id| self.may_review(*id))
    }

    pub(crate) fn may_review(&self, id: JobId) -> bool {
        self.state.reviews.get(&id).is_some_and(domain::Review::is_open)
            && self.has_right(Right::Submit, Subject::Run(id.run))
            && self.check_reviewer(id, true).is_ok()
    }

    /// Fails if the job's environment does not let the caller approve or reject it.
    pub fn check_reviewer(&self, job: JobId, approve: bool) -> Result<(), Problem> {
        self.viewer.map_or(Ok(()), |token| Ok(self.state.check_reviewer(job, token, approve)?))
    }

    pub(crate) fn jobs_in_review(&self, repo: domain::RepoId, environment: &str) -> Vec<JobId> {
        let waiting = self.state.reviews.iter().filter(|(job, review)| {
            let of_job = self.state.jobs.get(job).and_then(|job| job.environment.as_deref());
            review.is_open()
                && self.state.repo_of(job.run) == Some(repo)
                && of_job.is_some_and(|own| own.to_lowercase() == environment.to_lowercase())
        });
        waiting.map(|(job, _)| *job).collect()
    }

    /// Returns an environment's jobs that are held or queued.
    pub(crate) fn ready_jobs_of_environment(&self, repo: domain::RepoId, name: &str) -> Vec<JobId> {
        let runs =
            self.state.runs_of([repo], std::ops::Bound::Unbounded).filter(|(_, run)| run.open_jobs > 0);
        let ready = runs.flat_map(|(run, _)| self.state.jobs_of(run)).filter(|(_, job)| {
            matches!(job.state, JobState::Held | JobState::Queued)
                && job.environment.as_deref().is_some_and(|own| own.to_lowercase() == name.to_lowercase())
        });
        ready.map(|(id, _)| id).collect()
    }
}
