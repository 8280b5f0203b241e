//! Decides how long the leader waits for the jobs of a silent node (docs/adr/0054). Waiting delays a verdict, and giving
//! up throws work away.

use std::time::Duration;

use cluster_state::{ClusterState, Deadline};
use domain::{Capability, DeliveryState, Job, JobId, JobState, NodeId, Outcome, Timestamp};

/// The leader waits for a job for the time that it has run, divided by this number.
const WORK_DIVISOR: u32 = 10;
/// The longest wait for a job that another node could take, in leases.
const MAX_LEASES: u32 = 4;
/// The shortest wait for a node that has announced its restart, in leases.
const LEASES_TO_RESTART: u32 = 2;
/// The shortest wait for a job that will not be tried again, in leases.
const LEASES_FOR_LAST_ATTEMPT: u32 = 3;
/// A new leader waits this many leases for a worker. After all peers were away, the worker may first wait for the
/// timeouts of those that still are.
const LEASES_TO_FIND_A_LEADER: u32 = 3;

/// The times that are the same for all nodes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Patience {
    pub lease: Duration,
    /// The wait for a job that has only just begun.
    pub least: Duration,
    /// After this silence, a node itself stops the jobs with [`Deadline::SafeJobTime`]. With zero, it stops all jobs
    /// with its lease.
    pub safe_job_time: Duration,
}

pub(super) struct SilentNode<'a> {
    pub state: &'a ClusterState,
    pub id: NodeId,
    pub silent_for: Duration,
    /// The cluster's time when the silence began.
    pub since: Timestamp,
    /// Whether the node has sent this leader a heartbeat.
    pub was_heard: bool,
    /// Whether a peer has just fallen silent. Its workers need a few seconds to turn to another one.
    pub is_any_peer_silent: bool,
    /// The nodes that can take jobs.
    pub others: &'a [NodeId],
}

impl Patience {
    /// Returns the jobs that are given up ahead of their node.
    pub(super) fn jobs_to_abandon<'a>(self, node: &SilentNode<'a>) -> Vec<(JobId, &'a Job)> {
        // Without a longer time for safe jobs, the operator wants no two attempts to overlap.
        if self.safe_job_time < self.lease {
            return Vec::new();
        }

        let is_due = |(id, job): &(JobId, &Job)| {
            node.state.may_abandon(*id) && node.silent_for >= self.for_job(node, *id, job)
        };
        node.state.held_jobs(node.id).filter(is_due).collect()
    }

    /// Returns the marked jobs that end with the node's lease, although the leader waits for its other jobs.
    pub(super) fn jobs_to_expire<'a>(self, node: &SilentNode<'a>) -> Vec<(JobId, &'a Job)> {
        if node.silent_for < self.lease
            || self.may_be_looking_for_leader(node)
            || node.state.is_only_peer(node.id)
        {
            return Vec::new();
        }
        node.state.held_jobs(node.id).filter(|(id, _)| ends_with_lease(node.state, *id)).collect()
    }

    /// Returns whether the leader leaves a node its jobs although its lease has expired.
    pub(super) fn waits_for(self, node: &SilentNode<'_>) -> bool {
        let state = node.state;
        let jobs = || state.held_jobs(node.id);
        if self.safe_job_time.is_zero() {
            return false;
        }

        // The only peer never stops its jobs, so their groups and environments must stay taken.
        if state.is_only_peer(node.id) && jobs().any(|(id, _)| state.is_marked(id)) {
            return true;
        }

        let is_worth_waiting_for = |(id, job): (JobId, &Job)| {
            !ends_with_lease(state, id) && node.silent_for < self.for_job(node, id, job)
        };
        // Until the cluster has agreed on marks, only the loss of the node can end a job.
        let must_end_a_job =
            !state.release.has(Capability::Marks) && jobs().any(|(id, _)| ends_with_lease(state, id));
        !must_end_a_job && !is_expanding(state, node.id) && jobs().any(is_worth_waiting_for)
    }

    fn may_be_looking_for_leader(self, node: &SilentNode<'_>) -> bool {
        !node.was_heard
            && node.state.is_worker(node.id)
            && node.silent_for < self.lease * LEASES_TO_FIND_A_LEADER
    }

    fn for_job(self, node: &SilentNode<'_>, id: JobId, job: &Job) -> Duration {
        let state = node.state;
        if state.must_stop(id) {
            return self.least;
        }
        if job.state == JobState::Placed && !state.has_host_for(job, node.others) {
            return self.lease;
        }

        let work = Duration::from_millis(node.since.millis_since(job.placed_at));
        let in_proportion = (work / WORK_DIVISOR).clamp(self.least, self.lease * MAX_LEASES);
        let wait = in_proportion.max(self.least_for_node(node)).max(self.least_for_job(node, id, job));

        let is_stopped_by_node = state.deadline_of(id, state.is_marked(id)) == Deadline::SafeJobTime;
        if is_stopped_by_node { wait.min(self.safe_job_time.max(self.lease)) } else { wait }
    }

    fn least_for_node(self, node: &SilentNode<'_>) -> Duration {
        let is_restarting = node.state.nodes.get(&node.id).is_some_and(domain::Node::may_restart_with_jobs);
        if self.may_be_looking_for_leader(node) {
            self.lease * LEASES_TO_FIND_A_LEADER
        } else if is_restarting {
            self.lease * LEASES_TO_RESTART
        } else if node.is_any_peer_silent && node.state.is_worker(node.id) {
            self.lease
        } else {
            Duration::ZERO
        }
    }

    fn least_for_job(self, node: &SilentNode<'_>, id: JobId, job: &Job) -> Duration {
        let has_attempts_left = job.retry.should_retry(Outcome::Lost, job.losses + job.failures + 1);
        if node.state.ends_if_lost(id, job) || !has_attempts_left {
            self.lease * LEASES_FOR_LAST_ATTEMPT
        } else if node.state.has_host_for(job, node.others) {
            Duration::ZERO
        } else {
            // Giving the job up would only throw work away.
            self.safe_job_time
        }
    }
}

fn ends_with_lease(state: &ClusterState, id: JobId) -> bool {
    let is_marked = state.is_marked(id);
    is_marked && state.must_stop(id) || state.deadline_of(id, is_marked) == Deadline::Lease
}

fn is_expanding(state: &ClusterState, node: NodeId) -> bool {
    let mut pending = state.pending_deliveries.iter().filter_map(|(id, ())| state.deliveries.get(id));
    pending.any(|delivery| matches!(delivery.state, DeliveryState::Expanding { node: on, .. } if on == node))
}
