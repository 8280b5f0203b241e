//! Finds running jobs whose end would make room for a job with a higher priority.

use std::collections::BTreeMap;

use super::nodes::NodeIndex;
use crate::queue::{Amount, Sign};
use crate::{ClusterState, JobId, NodeId};

/// The jobs that may be preempted for this priority, with their nodes. The lowest priorities come first, and then
/// the jobs that have run for the shortest time.
pub(super) fn preemptible_below(state: &ClusterState, priority: i8) -> impl Iterator<Item = (JobId, NodeId)> {
    state
        .tally
        .preemptible
        .iter()
        .take_while(move |((own, ..), _)| *own < priority)
        .map(|((.., id), node)| (*id, *node))
}

/// The jobs of one node that have a lower priority, in the same order.
pub(super) fn preemptible_on_node(
    state: &ClusterState,
    priority: i8,
    node: NodeId,
) -> impl Iterator<Item = (JobId, NodeId)> {
    let mut jobs: Vec<_> = state.held_jobs(node).filter(|(_, job)| job.priority < priority).collect();
    jobs.sort_unstable_by_key(|(id, job)| job.victim_key(*id));
    jobs.into_iter().map(move |(id, _)| (id, node))
}

/// Returns the position of a node and the jobs of `among` to preempt there, in the order of their ids. There are
/// none if enough jobs are being preempted there already.
pub(super) fn find_victims(
    state: &ClusterState,
    nodes: &NodeIndex,
    wanted: &Amount,
    priority: i8,
    among: impl Iterator<Item = (JobId, NodeId)>,
    is_usable: impl Fn(usize) -> bool,
    is_affordable: impl Fn(usize) -> bool,
) -> Option<(usize, Vec<JobId>)> {
    let mut found = BTreeMap::new();
    for (id, _) in state.preempted.iter().filter(|(id, _)| !state.copying.contains(id)) {
        let job = state.jobs.get(id)?;
        let Some(at) = nodes.position(job.node).filter(|at| job.priority < priority && is_usable(*at)) else {
            continue;
        };
        let (free, _) = found.entry(at).or_insert_with(|| (nodes.free(at).clone(), Vec::new()));
        free.change(Sign::Plus, &Amount::required_by(job));
        if free.covers(wanted) {
            return Some((at, Vec::new()));
        }
    }
    for (id, node) in among {
        let Some(at) = nodes.position(node).filter(|at| is_usable(*at) && state.is_preemptible(id)) else {
            continue;
        };
        let amount = Amount::required_by(state.jobs.get(&id)?);
        let (free, jobs) = found.entry(at).or_insert_with(|| (nodes.free(at).clone(), Vec::new()));
        free.change(Sign::Plus, &amount);
        jobs.push((id, amount));
        if free.covers(wanted) {
            let victims = minimal_victims(free.clone(), jobs, wanted);
            if is_affordable(victims.len()) {
                return Some((at, victims));
            }
        }
    }
    None
}

/// Spares the jobs whose room is not needed, beginning with the most valuable. `free` includes the room of all.
fn minimal_victims(mut free: Amount, jobs: &[(JobId, Amount)], wanted: &Amount) -> Vec<JobId> {
    let mut victims = Vec::new();
    for (id, amount) in jobs.iter().rev() {
        let rest = free.minus(amount);
        if rest.covers(wanted) { free = rest } else { victims.push(*id) }
    }
    victims.sort_unstable();
    victims
}
