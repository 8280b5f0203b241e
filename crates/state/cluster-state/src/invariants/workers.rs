//! Invariants of workers and elastic pools.

use domain::{MachineState, WorkerKind};

use super::{Check, violation};
use crate::ClusterState;

/// W-1: a worker stays in its token's pool, is no member of Raft, and announces neither keys nor settings.
pub(super) fn workers_have_no_duties_of_peers(state: &ClusterState) -> Check {
    let peers = state.nodes.iter().map(|(id, _)| id).filter(|id| !state.is_worker(**id));
    if !peers.eq(state.peer_index.iter().map(|(id, ())| id)) {
        return violation("W-1", format!("the index of peers is {:?}", state.peer_index));
    }
    let wrong = state.workers.iter().find(|(id, worker)| {
        state.node_properties(**id).pool != worker.pool
            || state.admitted.contains(id)
            || state.secret_keys.contains(id)
            || state.announced_settings.contains(id)
    });
    wrong.map_or(Ok(()), |(id, worker)| violation("W-1", format!("worker {id} is {worker:?}")))
}

/// W-2: every machine has a pool that can delete it. Joined machines and elastic workers name each other. A machine for
/// one job never gets a second.
pub(super) fn machines_match_workers(state: &ClusterState) -> Check {
    for (name, machine) in state.machines.iter() {
        let provider = state.pools.get(machine.settings.name()).map(|pool| &pool.settings.provider);
        let lacks_worker =
            matches!(machine.state, MachineState::Joined(id) if state.machine_of(id) != Some(machine));
        if lacks_worker || provider != Some(&machine.settings.provider) {
            return violation("W-2", format!("machine {name} is {machine:?}"));
        }
    }
    for (id, worker) in state.workers.iter().filter(|(_, worker)| worker.kind == WorkerKind::Elastic) {
        let machine = state.machine_of(*id).filter(|machine| machine.state == MachineState::Joined(*id));
        if machine.is_none_or(|machine| machine.settings.is_single_job && worker.attempts > 1) {
            return violation("W-2", format!("worker {id} is {worker:?} on {machine:?}"));
        }
    }
    Ok(())
}
