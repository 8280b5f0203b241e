//! Finds the queued jobs that get the next free slot: approved deployments and rollbacks (docs/adr/0088).

use std::collections::{BTreeMap, BTreeSet};

use domain::{Job, JobId, JobState, RunId, Scope, TrustLevel};

use super::{OrderReason, Turn};
use crate::ClusterState;

/// How many expedited jobs one share can have at a time, queued or active. Anybody who can start a rollback could
/// otherwise fill the cluster.
const MAX_PER_SHARE: usize = 4;

impl ClusterState {
    /// Returns the queued jobs that go before all others, of any share, in their order.
    #[must_use]
    pub fn expedited_turns(&self) -> Vec<Turn> {
        let candidates = self.tally.approved_or_rollback.iter().map(|(id, ())| *id);
        let mut jobs = Vec::from_iter(candidates.filter(|id| self.own_claim(*id).is_some()));
        if jobs.is_empty() {
            return Vec::new();
        }
        let mut counts = self.count_active_expedited(&jobs);
        jobs.extend(self.earlier_deployments(&jobs));

        let turns = BTreeSet::from_iter(jobs.into_iter().filter_map(|id| self.turn_of(id)));
        let is_within_bound = |turn: &Turn| {
            let count = counts.entry(self.share_of_job(turn.job)).or_default();
            *count += 1;
            *count <= MAX_PER_SHARE
        };
        turns.into_iter().filter(is_within_bound).collect()
    }

    /// Counts each share's active jobs that have a claim, or that `claimants` may have pulled forward.
    fn count_active_expedited(&self, claimants: &[JobId]) -> BTreeMap<Scope, usize> {
        let target_of = |id: JobId| Some((self.repo_of(id.run), self.deployment_target(id)?));
        let targets = BTreeSet::from_iter(claimants.iter().filter_map(|id| target_of(*id)));

        let mut counts = BTreeMap::new();
        for (&(_, id), ()) in self.held.iter() {
            if self.own_claim(id).is_some() || target_of(id).is_some_and(|one| targets.contains(&one)) {
                *counts.entry(self.share_of_job(id)).or_default() += 1;
            }
        }
        counts
    }

    fn share_of_job(&self, id: JobId) -> Scope {
        self.tenant(self.repo_of(id.run)).share.clone()
    }

    /// Returns all queued jobs: the expedited ones, then the others by [`Turn`].
    pub fn turns_with_expedited_first(&self) -> impl Iterator<Item = Turn> {
        let expedited = self.expedited_turns();
        let listed = BTreeSet::from_iter(expedited.iter().map(|turn| turn.job));
        expedited.into_iter().chain(self.turns().filter(move |turn| !listed.contains(&turn.job)))
    }

    /// Returns why a queued job is expedited, or None if it is not.
    pub(super) fn expedited_reason(&self, id: JobId, job: &Job) -> Option<OrderReason> {
        let pulled_forward = || job.environment.is_some().then_some(OrderReason::BeforeExpedited);
        let reason = self.own_claim(id).or_else(pulled_forward)?;
        self.expedited_turns().iter().any(|turn| turn.job == id).then_some(reason)
    }

    /// Adds a job that has entered the queue to the tally, if it may be expedited. Neither fact that this reads
    /// changes while the job is queued.
    pub fn count_queued(&mut self, id: JobId) {
        if self.is_approved_or_rollback(id) {
            self.tally.approved_or_rollback.insert(id, ());
        }
    }

    fn is_approved_or_rollback(&self, id: JobId) -> bool {
        self.approval_of(id).is_some() || self.rollback_of(id.run).is_some()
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
        if !self.is_approved_or_rollback(id) || self.is_run_of_fork(id.run) {
            return None;
        }
        let is_deployment = self.deployment_target(id).is_some();

        if self.rollback_of(id.run).is_some() {
            return (is_deployment || self.is_needed_for_deployment(id)).then_some(OrderReason::Rollback);
        }
        is_deployment.then_some(OrderReason::Approved)
    }

    fn is_run_of_fork(&self, id: RunId) -> bool {
        self.runs.get(&id).is_some_and(|run| run.event.trust() == TrustLevel::Fork)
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
        if self.is_run_of_fork(run) {
            return Vec::new();
        }
        let queued = self.jobs_of(run).filter(|(_, job)| job.state == JobState::Queued).map(|(id, _)| id);
        queued.filter(|id| self.deployment_target(*id).as_deref() == Some(target)).collect()
    }
}
