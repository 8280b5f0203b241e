//! Judges entries and plans by brute force, from the records of jobs, nodes and the policy.
//!
//! Must not use the state's counters and meters, the planner's index, or the functions that they share.

mod entries;
mod plans;
mod rules;

use std::collections::BTreeMap;

use cluster_state::ClusterState;
use domain::{Fence, Job, JobId, JobState, LogIndex, NodeId, Scope, Timestamp};
pub use rules::{EXPRESSIONS, GPU, suits};
use rules::{Room, scopes_of};

use crate::scheduling::MINUTE;

#[derive(Default)]
pub struct Oracle {
    /// The placements of each scope since its rate has been limited.
    starts: BTreeMap<Scope, Vec<Timestamp>>,
    preemptions: Vec<Timestamp>,
    /// The entry with each job's latest reservation.
    reserved_at: BTreeMap<JobId, LogIndex>,
    /// For each entry with placements, the index up to which its planner knew all plans.
    pub planned_at: BTreeMap<Fence, LogIndex>,
}

/// What is in use at one moment.
#[derive(Default)]
struct Census {
    used: BTreeMap<NodeId, Room>,
    active: BTreeMap<Scope, u32>,
    /// In the last minute.
    starts: BTreeMap<Scope, u32>,
}

fn active_jobs(state: &ClusterState) -> impl Iterator<Item = (&JobId, &Job)> {
    state.jobs.iter().filter(|(_, job)| matches!(job.state, JobState::Placed | JobState::Running))
}

fn count_within(times: &[Timestamp], window: u64, now: Timestamp) -> u32 {
    times.iter().filter(|at| at.0 + window > now.0).count() as u32
}

fn count_of(counts: &BTreeMap<Scope, u32>, scope: &Scope) -> u32 {
    counts.get(scope).copied().unwrap_or(0)
}

impl Oracle {
    fn census(&self, state: &ClusterState, now: Timestamp, counts: impl Fn(JobId) -> bool) -> Census {
        let mut census = Census::default();
        for (scope, times) in &self.starts {
            census.starts.insert(scope.clone(), count_within(times, MINUTE, now));
        }
        for (id, job) in active_jobs(state).filter(|(id, _)| counts(**id)) {
            census.add(state, *id, job.node);
        }
        census
    }
}

impl Census {
    fn add(&mut self, state: &ClusterState, id: JobId, node: NodeId) {
        if !state.copying.contains(&id) {
            let used = self.used.entry(node).or_default();
            *used = used.plus(Room::of_job(state, node, rules::job(state, id)));
        }
        for scope in scopes_of(state, id) {
            *self.active.entry(scope).or_default() += 1;
        }
    }

    /// Whether a node has room for a job, which may be among those that are counted there.
    fn has_room(&self, state: &ClusterState, node: NodeId, job: &Job, is_counted: bool) -> bool {
        let used = self.used.get(&node).copied().unwrap_or_default();
        let wanted = Room::of_job(state, node, job);
        Room::of_node(state, node).holds(if is_counted { used } else { used.plus(wanted) }, wanted)
    }
}
