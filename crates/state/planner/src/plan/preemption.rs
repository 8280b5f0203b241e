//! Finds running jobs to preempt in favour of a job with a higher priority.

use std::collections::BTreeMap;

use cluster_state::ClusterState;
use domain::{Amount, JobId, NodeId, Sign};
use state_machine::is_preemptible;

use super::nodes::NodeIndex;

/// Returns the preemptible jobs with a priority below `priority`, each with its node. The lowest priority
/// comes first, then the most recently placed job.
pub(super) fn preemptible_below(state: &ClusterState, priority: i8) -> impl Iterator<Item = (JobId, NodeId)> {
    state
        .tally
        .preemptible
        .iter()
        .take_while(move |((own, ..), _)| *own < priority)
        .map(|((.., id), node)| (*id, *node))
}

/// Returns the node's jobs with a priority below `priority`, in the same order as `preemptible_below`.
pub(super) fn preemptible_on_node(
    state: &ClusterState,
    priority: i8,
    node: NodeId,
) -> impl Iterator<Item = (JobId, NodeId)> {
    let mut jobs: Vec<_> = state.held_jobs(node).filter(|(_, job)| job.priority < priority).collect();
    jobs.sort_unstable_by_key(|(id, job)| job.victim_key(*id));
    jobs.into_iter().map(move |(id, _)| (id, node))
}

/// Finds a node where preempting jobs from `among` frees the `wanted` resources. Returns the node's position
/// and the jobs to preempt, sorted by id. The list is empty if preemptions already under way free enough.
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
        let (free, _) =
            found.entry(at).or_insert_with(|| (room_without_victims(state, nodes, at), Vec::new()));
        free.change(Sign::Plus, &Amount::required_by(job));
        if free.covers(wanted) {
            return Some((at, Vec::new()));
        }
    }
    for (id, node) in among {
        let Some(at) = nodes.position(node).filter(|at| is_usable(*at) && is_preemptible(state, id)) else {
            continue;
        };
        let amount = Amount::required_by(state.jobs.get(&id)?);
        let (free, jobs) =
            found.entry(at).or_insert_with(|| (room_without_victims(state, nodes, at), Vec::new()));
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

/// Includes the room of the hidden jobs that [`find_victims`] does not count as victims. They are displaced once the
/// victims have stopped.
fn room_without_victims(state: &ClusterState, nodes: &NodeIndex, at: usize) -> Amount {
    let mut free = nodes.free(at).clone();
    for (&(.., id), node) in state.tally.hidden.iter() {
        if *node == nodes.id(at)
            && !is_preemptible(state, id)
            && !state.preempted.contains(&id)
            && let Some(job) = state.jobs.get(&id)
        {
            free.change(Sign::Plus, &Amount::required_by(job));
        }
    }
    free
}

/// Returns only the jobs that must be preempted, and spares the most valuable jobs first. `free` is what the
/// node would have free if all of `jobs` were preempted.
pub(super) fn minimal_victims(mut free: Amount, jobs: &[(JobId, Amount)], wanted: &Amount) -> Vec<JobId> {
    let mut victims = Vec::new();
    for (id, amount) in jobs.iter().rev() {
        let rest = free.minus(amount);
        if rest.covers(wanted) { free = rest } else { victims.push(*id) }
    }
    victims.sort_unstable();
    victims
}
