//! Finds the queued jobs that get the next free slot: approved deployments and rollbacks (docs/adr/0088).

use std::collections::BTreeSet;

use domain::{Job, JobId, JobState, RunId, TrustLevel};

use super::{OrderReason, Turn};
use crate::ClusterState;

impl ClusterState {
    /// Returns the queued jobs that go before all others, of any share, in their order.
    #[must_use]
    pub fn expedited_turns(&self) -> Vec<Turn> {
        let candidates = self.tally.approved_or_rollback.iter().map(|(id, ())| *id);
        let mut jobs = Vec::from_iter(candidates.filter(|id| self.own_claim(*id).is_some()));
        jobs.extend(self.earlier_deployments(&jobs));

        let turns = BTreeSet::from_iter(jobs.into_iter().filter_map(|id| self.turn_of(id)));
        Vec::from_iter(turns)
    }

    /// Returns all queued jobs: the expedited ones, then the others by [`Turn`].
    pub fn turns_with_expedited_first(&self) -> impl Iterator<Item = Turn> {
        let expedited = self.expedited_turns();
        let listed = BTreeSet::from_iter(expedited.iter().map(|turn| turn.job));
        expedited.into_iter().chain(self.turns().filter(move |turn| !listed.contains(&turn.job)))
    }

    /// Returns why a queued job is expedited, or None if it is not.
    pub(super) fn expedited_reason(&self, id: JobId, job: &Job) -> Option<OrderReason> {
        let is_pulled_forward =
            || job.environment.is_some() && self.expedited_turns().iter().any(|turn| turn.job == id);
        self.own_claim(id).or_else(|| is_pulled_forward().then_some(OrderReason::BeforeExpedited))
    }

    /// Adds a job that has entered the queue to the tally, if it may be expedited. Neither fact that this reads
    /// changes while the job is queued.
    pub fn count_queued(&mut self, id: JobId) {
        if self.approval_of(id).is_some() || self.rollback_of(id.run).is_some() {
            self.tally.approved_or_rollback.insert(id, ());
        }
    }

    /// Does not read the queue, which can be much longer than the lists of reviews and runs.
    pub(super) fn recount_queued(&mut self) {
        let rollbacks = self.runs.iter().filter(|(_, run)| run.open_jobs > 0 && run.rollback.is_some());
        let of_rollbacks = rollbacks.flat_map(|(run, _)| self.jobs_of(*run)).map(|(id, _)| id);
        let reviewed = self.reviews.iter().map(|(id, _)| *id);
        let is_queued = |id: &JobId| self.jobs.get(id).is_some_and(|job| job.state == JobState::Queued);
        let queued = Vec::from_iter(of_rollbacks.chain(reviewed).filter(is_queued));

        self.tally.approved_or_rollback = Default::default();
        for id in queued {
            self.count_queued(id);
        }
    }

    /// Only a person's decision about a deployment counts, so nothing in a workflow can claim a slot. A fork's job is
    /// approved to let it run at all, which says nothing about its urgency.
    fn own_claim(&self, id: JobId) -> Option<OrderReason> {
        self.tally.approved_or_rollback.get(&id)?;
        let run = self.runs.get(&id.run).filter(|run| run.event.trust() != TrustLevel::Fork)?;
        let is_deployment = self.deployment_target(id).is_some();

        if run.rollback.is_some() {
            return (is_deployment || self.is_needed_for_deployment(id)).then_some(OrderReason::Rollback);
        }
        is_deployment.then_some(OrderReason::Approved)
    }

    /// Returns the environment that a job deploys to, in lower case.
    fn deployment_target(&self, id: JobId) -> Option<String> {
        let environment = self.jobs.get(&id)?.environment.as_deref()?;
        (!self.skips_deployment(id)).then(|| environment.to_lowercase())
    }

    fn is_needed_for_deployment(&self, id: JobId) -> bool {
        let own = BTreeSet::from_iter(self.job_and_enclosing_groups(id));
        self.jobs_of(id.run).any(|(other, job)| {
            job.outcome().is_none()
                && self.deployment_target(other).is_some()
                && !self.needed_jobs(other).is_disjoint(&own)
        })
    }

    /// Returns the queued deployments of earlier runs to the environments of `jobs`. If they were overtaken, they
    /// would undo what those jobs deploy.
    fn earlier_deployments(&self, jobs: &[JobId]) -> Vec<JobId> {
        let targets = jobs.iter().filter_map(|id| Some((id.run, self.deployment_target(*id)?)));
        let mut open = Vec::from_iter(targets);
        let mut seen = BTreeSet::new();
        let mut found = Vec::new();

        while let Some((run, target)) = open.pop() {
            for earlier in self.previous_with_targets(run) {
                if seen.insert((earlier.id, target.clone())) {
                    found.extend(self.queued_deployments(earlier.id, &target));
                    open.push((earlier.id, target.clone()));
                }
            }
        }
        found
    }

    fn queued_deployments(&self, run: RunId, target: &str) -> Vec<JobId> {
        let queued = self.jobs_of(run).filter(|(_, job)| job.state == JobState::Queued).map(|(id, _)| id);
        queued.filter(|id| self.deployment_target(*id).as_deref() == Some(target)).collect()
    }
}
