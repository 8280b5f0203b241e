//! Which jobs are safe to run twice, and which must not run again unless somebody asks (docs/adr/0054).

use domain::planted_bugs::{Rule, is_lifted};
use domain::replay::OldRule;
use domain::{Amount, Effects, Job, JobId, JobState, NodeId};

use crate::{ClusterState, NodeProfile};

impl ClusterState {
    /// Returns whether two attempts of a job may run at the same time. Such a job goes on while its node has no lease.
    #[must_use]
    pub fn is_safe_to_run_twice(&self, id: JobId) -> bool {
        let Some((run, job)) = self.runs.get(&id.run).zip(self.jobs.get(&id)) else { return false };
        let mut job_and_groups = self.job_and_enclosing_groups(id).filter_map(|id| self.jobs.get(&id));
        // A workflow that sets `retry` has said itself what may be repeated.
        let has_effects = *job.effects == Effects::Likely
            && !*job.retry.is_explicit
            && !is_lifted(Rule::EffectsAreNotRepeated);
        job.retry.lost
            && !has_effects
            && run.concurrency.is_none()
            && job_and_groups.all(|job| job.environment.is_none() && job.concurrency.is_none())
    }

    /// Returns whether a job is a deployment that has started, and must end if its attempt is lost.
    pub fn ends_if_lost(&self, id: JobId, job: &Job) -> bool {
        let asks_for_retry = *job.retry.is_explicit && job.retry.lost;
        job.state == JobState::Running
            && job.environment.is_some()
            && !asks_for_retry
            && !self.run_follows(id.run, OldRule::RetriedDeployments)
    }

    /// Returns whether giving up a silent node would only throw work away. That is so if all its jobs go on without
    /// it, and neither one of the `others` nor a pool could take any of them.
    pub fn is_worth_waiting_for(&self, node: NodeId, others: &[NodeId]) -> bool {
        let mut jobs = self.held_jobs(node).peekable();
        jobs.peek().is_some()
            && !self.is_expanding(node)
            && jobs.all(|(id, job)| self.goes_on_alone(id, job) && !self.has_host_for(job, others))
    }

    /// Returns whether a pool or one of the `nodes` could take the job when it is idle.
    #[must_use]
    pub fn has_host_for(&self, job: &Job, nodes: &[NodeId]) -> bool {
        let of_nodes =
            nodes.iter().filter_map(|id| Some(NodeProfile::from_state(self, *id, self.nodes.get(id)?)));
        let of_pools = self.pools.iter().map(|(_, pool)| NodeProfile::of_pool(self, &pool.settings));
        let wanted = Amount::required_by(job);
        of_nodes.chain(of_pools).any(|host| host.mismatch(job, &wanted).is_none())
    }

    /// Returns whether a job can still succeed although its node is silent.
    pub fn goes_on_alone(&self, id: JobId, job: &Job) -> bool {
        job.state == JobState::Running && !self.must_stop(id) && self.is_safe_to_run_twice(id)
    }

    fn is_expanding(&self, node: NodeId) -> bool {
        let mut pending = self.pending_deliveries.iter().filter_map(|(id, ())| self.deliveries.get(id));
        pending.any(|delivery| matches!(delivery.state, domain::DeliveryState::Expanding { node: on, .. } if on == node))
    }
}
