//! Which attempts have a mark, and what follows from that for retries and leases (docs/adr/0054).

use domain::planted_bugs::{Rule, is_lifted};
use domain::{Amount, Capability, Concurrency, Effects, Job, JobId, Mark, MarkCause, NodeId};

use crate::{ClusterState, JobView, NodeProfile};

/// When a node stops an attempt because its lease is not renewed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deadline {
    /// With the lease, since another job may then get the attempt's concurrency group or environment.
    Lease,
    /// After `leases.safe_job_ms`. By then, another attempt has probably done the work.
    SafeJobTime,
    /// Stopping it would protect nothing.
    Never,
}

impl JobView {
    /// Returns the mark of the job's current or last attempt.
    #[must_use]
    pub fn mark_of(&self, id: JobId) -> Option<&Mark> {
        self.attempts().get(&self.jobs().get(&id)?.attempt_id(id))?.mark.as_deref()
    }

    #[must_use]
    pub fn is_marked(&self, id: JobId) -> bool {
        self.mark_of(id).is_some()
    }

    /// Returns whether the cluster has marked the job's attempt without its node's request.
    #[must_use]
    pub fn is_marked_by_forecast(&self, id: JobId) -> bool {
        self.mark_of(id).is_some_and(|mark| mark.cause == MarkCause::Unreported)
    }

    /// Returns why a job's own settings mark it at its first step.
    #[must_use]
    pub fn cause_in_settings(&self, id: JobId) -> Option<MarkCause> {
        let queues = |group: &Concurrency| !group.cancel_in_progress && !*group.may_cancel;
        if self.has_environment(id) {
            Some(MarkCause::Environment)
        } else {
            self.concurrency_groups(id).any(queues).then_some(MarkCause::Group)
        }
    }

    /// Returns the job's record, followed by those of the groups that enclose it.
    pub(crate) fn job_and_callers(&self, id: JobId) -> impl Iterator<Item = &Job> {
        self.job_and_enclosing_groups(id).filter_map(|id| self.jobs().get(&id))
    }

    fn has_environment(&self, id: JobId) -> bool {
        self.job_and_callers(id).any(|job| job.environment.is_some())
    }

    fn concurrency_groups(&self, id: JobId) -> impl Iterator<Item = &Concurrency> {
        let of_run = self.runs().get(&id.run).and_then(|run| run.concurrency.as_deref());
        self.job_and_callers(id).filter_map(|job| job.concurrency.as_deref()).chain(of_run)
    }

    /// Returns whether the job holds something that another job gets once this one has ended.
    pub(crate) fn has_lock(&self, id: JobId) -> bool {
        self.has_environment(id) || self.concurrency_groups(id).next().is_some()
    }
}

impl ClusterState {
    /// Forecasts from its definition whether a job gets a mark. This stands in where marks are unknown: after a restore,
    /// and on a worker of release 0.6.
    #[must_use]
    pub fn may_be_marked(&self, id: JobId) -> bool {
        let has_signs = self.jobs.get(&id).is_some_and(|job| *job.effects != Effects::None)
            || self.job_and_callers(id).any(|job| *job.effects == Effects::Likely);
        self.cause_in_settings(id).is_some() || has_signs && !is_lifted(Rule::EffectsAreNotRepeated)
    }

    /// Returns whether a job must end if its attempt is lost, because nobody knows how far that got.
    pub fn ends_if_lost(&self, id: JobId, job: &Job) -> bool {
        if !self.release.has(Capability::Marks) {
            return self.is_started_deployment(id, job);
        }
        self.is_marked(id) && !job.retry.asks_after_loss() && !is_lifted(Rule::MarkedJobsEnd)
    }

    /// Returns when the job's node stops it for lack of a lease. `is_marked` says whether a marked step may have started.
    #[must_use]
    pub fn deadline_of(&self, id: JobId, is_marked: bool) -> Deadline {
        let Some(job) = self.jobs.get(&id) else { return Deadline::Lease };
        if !self.release.has(Capability::Marks) {
            // The leader may be of release 0.6, which expects this.
            return if self.seems_safe_to_run_twice(id) { Deadline::SafeJobTime } else { Deadline::Lease };
        }

        let is_marked = is_marked || self.is_marked_by_forecast(id);
        if self.is_only_peer(job.node) && !is_lifted(Rule::OnlyPeerKeepsJobs) {
            Deadline::Never
        } else if is_marked && self.has_lock(id) {
            Deadline::Lease
        } else if is_marked && !job.retry.asks_after_loss() {
            Deadline::Never
        } else {
            Deadline::SafeJobTime
        }
    }

    /// Returns whether the job's attempt may be given up while it may still run.
    #[must_use]
    pub fn may_abandon(&self, id: JobId) -> bool {
        let asks_for_retry = self.jobs.get(&id).is_some_and(|job| job.retry.asks_after_loss());
        !self.is_marked(id) || asks_for_retry && !self.has_lock(id) || is_lifted(Rule::MarkedAttemptsStay)
    }

    /// Returns whether no other node can ever lead, and so take this node's jobs away.
    #[must_use]
    pub fn is_only_peer(&self, node: NodeId) -> bool {
        self.is_peer(node) && self.peers().nth(1).is_none() && self.unregistered_nodes().next().is_none()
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
}
