//! The invariants of nodes and members.

use std::collections::BTreeMap;

use domain::{Capability, DeliveryState, NodeId};

use super::{Check, violation};
use crate::{ClusterState, NodeProfile};

/// N-5: a node that has jobs does not register from another machine or data directory.
pub(super) fn jobs_stay_on_their_machine(before: &ClusterState, after: &ClusterState) -> Check {
    let has_moved = |id: &NodeId| {
        let both = before.nodes.get(id).zip(after.nodes.get(id));
        both.is_some_and(|(old, new)| !old.boot.has_home_of(new.boot))
    };
    match after
        .held
        .iter()
        .find(|((node, _), ())| before.release.has(Capability::OneProcessPerNode) && has_moved(node))
    {
        Some(((node, job), ())) => violation("N-5", format!("node {node} has moved with the job {job}")),
        None => Ok(()),
    }
}

/// N-1: a node is never given more jobs than it has capacity for. (A node that comes back with less capacity
/// may be over the limit until jobs end.)
pub(super) fn capacity_is_never_exceeded(before: &ClusterState, after: &ClusterState) -> Check {
    for (id, node) in after.nodes.iter() {
        let was = before.tally.used(*id);
        let is = after.tally.used(*id);
        if is.slots > was.slots {
            let total = NodeProfile::from_state(after, *id, node).total;
            if !total.minus(was).covers(&is.minus(was)) {
                return violation("N-1", format!("node {id}: its jobs take {is:?} of {total:?}"));
            }
        }
    }
    Ok(())
}

/// N-2: a lost node holds no jobs and expands no deliveries.
pub(super) fn nothing_is_held_by_a_lost_node(state: &ClusterState) -> Check {
    let lost = |id: &NodeId| state.nodes.get(id).is_none_or(|node| node.lost);
    if let Some(((node, job), ())) = state.held.iter().find(|((node, _), ())| lost(node)) {
        return violation("N-2", format!("job {job} is held by the lost node {node}"));
    }
    for (id, delivery) in state.deliveries.iter() {
        if let DeliveryState::Expanding { node, .. } = &delivery.state
            && lost(node)
        {
            return violation("N-2", format!("delivery {id} is expanded by the lost node {node}"));
        }
    }
    Ok(())
}

/// N-3: only a draining node has a drain deadline. A node's shutdown drain (`leave`) has its current boot id.
pub(super) fn drain_records_are_consistent(state: &ClusterState) -> Check {
    for (id, node) in state.nodes.iter() {
        if node.drain_until.is_some() && !node.drain {
            return violation("N-3", format!("node {id} does not drain, until {:?}", node.drain_until));
        }
        if node.leave.is_some_and(|leave| leave.boot != node.boot) {
            return violation("N-3", format!("node {id} of life {:?} has {:?}", node.boot, node.leave));
        }
    }
    Ok(())
}

/// M-1: a removed node is neither registered nor admitted, and no two members have the same name.
pub(super) fn member_names_are_unique(state: &ClusterState) -> Check {
    let mut owners = BTreeMap::new();
    let registered = state.nodes.iter().map(|(id, node)| (*id, &node.name));
    let workers = state.workers.iter().map(|(id, worker)| (*id, &worker.name));
    for (id, name) in
        registered.chain(workers).chain(state.admitted.iter().map(|(id, node)| (*id, &node.name)))
    {
        if state.removed.contains(&id) {
            return violation("M-1", format!("node {id} was removed and is known as {name}"));
        }
        let owner = *owners.entry(name).or_insert(id);
        if owner != id {
            return violation("M-1", format!("the name {name} belongs to {owner} and to {id}"));
        }
    }
    Ok(())
}

/// M-2: a removed node stays removed, and a join token stays used by the same node.
pub(super) fn removal_is_permanent(before: &ClusterState, after: &ClusterState) -> Check {
    let is_full = after.removed_workers.len() == domain::limits::MAX_REMOVED_WORKERS;
    let may_go = |id: NodeId, index| is_full && before.removed_workers.contains(&(index, id));
    if let Some((id, _)) =
        before.removed.iter().find(|(id, node)| !after.removed.contains(id) && !may_go(**id, node.index))
    {
        return violation("M-2", format!("node {id} had been removed"));
    }
    for (id, token) in before.join_tokens.iter().filter(|(_, token)| token.used.is_some()) {
        if after.join_tokens.get(id).is_some_and(|now| now.used != token.used) {
            return violation("M-2", format!("join token {id} had been used as {:?}", token.used));
        }
    }
    Ok(())
}
