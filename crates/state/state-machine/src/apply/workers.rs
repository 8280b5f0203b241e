//! Links and removes workers.

use cluster_state::{ClusterState, WorkerClaim};
use domain::limits::MAX_REMOVED_WORKERS;
use domain::{
    MachineState, NodeChange, NodeId, Refusal, Reply, SinceFormat, WorkerKind, not_found, wrong_state,
};
use serde::{Deserialize, Serialize};

use super::machine_lessons::note_first_placement;
use super::reservations::end_reservation_on;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::{Authority, RemoveMember};

/// Records the peer through which the others reach a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkWorker {
    pub worker: NodeId,
    pub peer: NodeId,
    pub claim: SinceFormat<4, Option<WorkerClaim>>,
}

impl ApplyCommand for LinkWorker {
    fn authority(&self) -> Authority {
        Authority::Node(self.peer)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if context.state.is_worker(self.peer) {
            return Err(wrong_state(format!("node {}", self.peer), "a worker", "linking to it"));
        }
        if let Some(claim) = &*self.claim {
            check_claim(context.state, self.worker, claim)?;
        }
        let linked = context.state.workers.update(&self.worker, |worker| {
            worker.peer = Some(self.peer);
            *worker.boot = self.claim.map(|claim| claim.boot).or(*worker.boot);
        });
        linked.map(|()| Reply::Done).ok_or_else(|| not_found("worker", self.worker))
    }
}

/// The leader's [`RemoveMember`], for a worker that is gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveWorker {
    pub node: NodeId,
}

impl ApplyCommand for RemoveWorker {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let worker = context.state.workers.get(&self.node).ok_or_else(|| not_found("worker", self.node))?;
        RemoveMember { node: self.node, name: worker.name.clone() }.apply(context)
    }
}

impl ApplyContext<'_> {
    /// Drains a machine for one job in the entry that places that job.
    pub(super) fn count_placement(&mut self, node: NodeId) {
        if !self.state.is_worker(node) {
            return;
        }
        self.state.workers.update(&node, |worker| worker.attempts += 1);
        if self.state.workers.get(&node).is_some_and(|worker| worker.attempts == 1) {
            note_first_placement(self.state, node);
        }
        if is_used_up(self.state, node) {
            self.state.nodes.update(&node, |node| node.drain = true);
            end_reservation_on(self.state, node);
            self.node_changed(node, NodeChange::Drain);
        }
    }

    pub(super) fn forget_worker(&mut self, id: NodeId) {
        let state = &mut *self.state;
        if let Some(worker) = state.workers.remove(&id).filter(|worker| worker.kind == WorkerKind::Elastic) {
            state.machines.update(&worker.name, |machine| machine.state = MachineState::Deleting);
        }
        state.removed_workers.insert((self.fence.0, id), ());
        if state.removed_workers.len() > MAX_REMOVED_WORKERS
            && let Some((&oldest, ())) = state.removed_workers.first()
        {
            state.removed_workers.remove(&oldest);
            state.removed.remove(&oldest.1);
        }
    }
}

/// Returns whether the node is a machine for one job, and has got it.
pub fn is_used_up(state: &ClusterState, node: NodeId) -> bool {
    state.machine_of(node).is_some_and(|machine| machine.settings.is_single_job)
        && state.workers.get(&node).is_some_and(|worker| worker.attempts > 0)
}

/// Of two copies of a worker that link at the same time, only one passes (docs/adr/0056).
fn check_claim(state: &ClusterState, worker: NodeId, claim: &WorkerClaim) -> Result<(), Refusal> {
    let known = state.workers.get(&worker).ok_or_else(|| not_found("worker", worker))?;
    if *known.boot == Some(claim.boot) {
        return Ok(());
    }
    if *known.boot != claim.earlier_boot || known.peer != claim.earlier_peer {
        return Err(wrong_state(format!("node {}", known.name), "linked anew", "taking its place"));
    }
    state.check_takeover(worker, claim.boot)
}
