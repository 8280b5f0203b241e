//! Says who waits for a run, and why its jobs stand where they do (docs/adr/0088).

use domain::{
    Condition, EventKind, FAILED_HEAD_START_MILLIS, Job, JobForm, JobId, RefClass, Run, RunId, RunOrder,
    Timestamp, TrustLevel, Urgency, jobs_per_turn,
};

use super::hints::text_hash;
use crate::{ClusterState, JobView};

/// Something that decides a queued job's position, beyond its age and its priority.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OrderReason {
    Urgency(Urgency),
    TakesTurns,
    KeepsOrder,
    FailedBefore,
    Approved,
    Rollback,
    /// The job deploys to the environment of a later job that is approved or a rollback.
    BeforeExpedited,
}

impl OrderReason {
    /// Returns the name used in the API. Clients depend on these names.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Self::Urgency(Urgency::Prioritized) => "prioritized",
            Self::Urgency(Urgency::Stated) => "priority",
            Self::Urgency(Urgency::Awaited) => "awaited",
            Self::Urgency(Urgency::Routine) => "routine",
            Self::Urgency(Urgency::Fork) => "fork",
            Self::Urgency(Urgency::Scheduled) => "scheduled",
            Self::Urgency(Urgency::Replaced) => "replaced",
            Self::Urgency(Urgency::Abandoned) => "abandoned",
            Self::Urgency(Urgency::Background) => "background",
            Self::TakesTurns => "takes_turns",
            Self::KeepsOrder => "keeps_order",
            Self::FailedBefore => "failed_before",
            Self::Approved => "approved",
            Self::Rollback => "rollback",
            Self::BeforeExpedited => "earlier_deployment",
        }
    }

    #[must_use]
    pub fn message(self) -> &'static str {
        match self {
            Self::Urgency(Urgency::Prioritized) => "a maintainer has moved its run forward",
            Self::Urgency(Urgency::Stated) => "its workflow sets a priority, so its run has no delay",
            Self::Urgency(Urgency::Awaited) => {
                "a person waits for its run; among such runs, smaller and older ones go first"
            }
            Self::Urgency(Urgency::Routine) => {
                "pull requests and other runs that a person waits for may go first"
            }
            Self::Urgency(Urgency::Fork) => {
                "its run has the trust of a fork, so the team's own runs may go first"
            }
            Self::Urgency(Urgency::Scheduled) => {
                "a schedule has started its run, so pushes and pull requests may go first"
            }
            Self::Urgency(Urgency::Replaced) => {
                "a newer commit has replaced its commit, so current work goes first"
            }
            Self::Urgency(Urgency::Abandoned) => {
                "its pull request is closed or its branch is deleted, so current work goes first"
            }
            Self::Urgency(Urgency::Background) => "it only prepares later jobs, so current work goes first",
            Self::TakesTurns => "its run is large, and takes turns with the repository's other runs",
            Self::KeepsOrder => {
                "its run may deploy, publish or be unsafe to interrupt, so it keeps its order among the runs of its workflow, environments and concurrency groups"
            }
            Self::FailedBefore => {
                "it goes first in its run, because it or a job that needs it failed on the previous push"
            }
            Self::Approved => "it is an approved deployment, so it gets the next free slot",
            Self::Rollback => "it is part of a rollback, so it gets the next free slot",
            Self::BeforeExpedited => {
                "it gets the next free slot, because it must deploy before a rollback or an approved deployment of a later run"
            }
        }
    }
}

fn has_failed_before(order: &RunOrder, job: &Job) -> bool {
    !order.hints.failed_jobs.is_empty() && order.hints.failed_jobs.binary_search(&text_hash(&job.key)).is_ok()
}

fn path_millis(run: &Run, job: &Job) -> u64 {
    let millis =
        if *job.waits_since == Timestamp(0) { 0 } else { run.created_at.millis_since(*job.waits_since) };
    millis.min(FAILED_HEAD_START_MILLIS - 1)
}

impl JobView {
    /// Returns the CPU time that a starting job keeps on a busy node.
    #[must_use]
    pub fn cpu_weight_millis(&self, id: RunId, job: &Job) -> u32 {
        let reserved = job.resources.cpu_millis;
        let Some((run, order)) = self.runs().get(&id).zip(self.run_orders().get(&id)) else {
            return reserved;
        };
        // An urgent run may have to wait for a deployment, or for the clean-up of a cancelled run.
        let may_hold_up_others = order.keeps_order() || run.cancel_requested;
        if run.repo.is_some() && job.sizing.has_idle_cpus && !may_hold_up_others {
            order.urgency.cpu_weight_millis(reserved)
        } else {
            reserved
        }
    }
}

impl ClusterState {
    /// Returns the urgency that a run has unless it is replaced or moved forward.
    #[must_use]
    pub fn own_urgency(&self, id: RunId, run: &Run) -> Urgency {
        let event = &run.event;
        let purpose = self.purpose(id);
        if purpose.is_side_run() && purpose.rebuild_origin().is_none() {
            return Urgency::Background;
        }
        if event.trust() == TrustLevel::Fork && !*event.is_from_member && run.rerun_of.is_none() {
            return Urgency::Fork;
        }
        let is_merged = event.trust() == TrustLevel::ProtectedRef
            && RefClass::from_name(&event.git_ref) == RefClass::Branch;
        match event.kind {
            _ if self.jobs_of(id).any(|(_, job)| job.priority > 0) => Urgency::Stated,
            _ if purpose.is_side_run() => Urgency::Routine,
            _ if run.rerun_of.is_some() || event.is_trial() => Urgency::Awaited,
            EventKind::Schedule => Urgency::Scheduled,
            EventKind::Push if is_merged => Urgency::Routine,
            EventKind::WorkflowDispatch | EventKind::Release => Urgency::Awaited,
            kind if kind.checks_commit() => Urgency::Awaited,
            _ => Urgency::Routine,
        }
    }

    /// Returns the jobs of a run that may still need their first node.
    pub fn unstarted_jobs(&self, run: RunId) -> impl Iterator<Item = (JobId, &Job)> {
        self.jobs_of(run).filter(|(_, job)| {
            job.attempts == 0
                && job.outcome().is_none()
                && job.condition != Condition::Never
                && !matches!(job.form, JobForm::Group { .. })
        })
    }

    /// Returns the `ranks_from` that each unstarted job of a run must have. Empty under `OldRule::ArrivalOrder`.
    #[must_use]
    pub fn job_ranks(&self, id: RunId) -> Vec<(JobId, Timestamp)> {
        let Some((run, order)) = self.runs.get(&id).zip(self.run_orders.get(&id)) else { return Vec::new() };
        let Some(since) = order.since else { return Vec::new() };
        let ranks = self.unstarted_jobs(id).map(|(id, job)| {
            let of_failure = if has_failed_before(order, job) { FAILED_HEAD_START_MILLIS } else { 0 };
            (id, Timestamp(since.0.saturating_sub(of_failure + path_millis(run, job)).max(1)))
        });
        ranks.collect()
    }

    /// Returns by how much another run must be ahead of this one, so that no job of this one overtakes it.
    #[must_use]
    pub fn safe_distance_millis(&self, id: RunId) -> u64 {
        let Some((run, order)) = self.runs.get(&id).zip(self.run_orders.get(&id)) else { return 1 };
        let of_failure = if order.hints.failed_jobs.is_empty() { 0 } else { FAILED_HEAD_START_MILLIS };
        1 + of_failure + self.jobs_of(id).map(|(_, job)| path_millis(run, job)).max().unwrap_or(0)
    }

    /// Returns nothing for a job that only its age and its priority rank, such as a retried one.
    #[must_use]
    pub fn order_reasons(&self, id: JobId, job: &Job) -> Vec<OrderReason> {
        if let Some(reason) = self.expedited_reason(id, job) {
            return vec![reason];
        }
        let order = self.run_orders.get(&id.run).filter(|order| order.since.is_some() && job.attempts == 0);
        let Some((run, order)) = self.runs.get(&id.run).zip(order) else { return Vec::new() };
        let takes_turns =
            order.urgency != Urgency::Prioritized && usize::from(run.jobs) > jobs_per_turn(run.jobs);
        let mut reasons = vec![OrderReason::Urgency(order.urgency)];
        reasons.extend(takes_turns.then_some(OrderReason::TakesTurns));
        reasons.extend(order.keeps_order().then_some(OrderReason::KeepsOrder));
        reasons.extend(has_failed_before(order, job).then_some(OrderReason::FailedBefore));
        reasons
    }
}
