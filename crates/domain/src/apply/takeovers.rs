//! Decides when a new process may take the place of a node's earlier one, which may be a copy that still runs
//! (docs/adr/0056).

use serde::{Deserialize, Serialize};

use super::{not_found, wrong_state};
use crate::{BootId, ClusterState, NodeId, Refusal, Release};

/// Asks that a process be the worker from now on. The earlier link is the one that gave no answer to a ping.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerClaim {
    pub boot: BootId,
    pub earlier_boot: Option<BootId>,
    pub earlier_peer: Option<NodeId>,
}

impl ClusterState {
    /// Returns None while some node may be unable to read a claim.
    #[must_use]
    pub fn claim_of(&self, worker: NodeId, boot: BootId) -> Option<WorkerClaim> {
        let known = self.workers.get(&worker).filter(|_| self.release >= Release::FOURTH)?;
        Some(WorkerClaim { boot, earlier_boot: *known.boot, earlier_peer: known.peer })
    }

    /// Returns whether another process than `boot` has linked as this worker.
    #[must_use]
    pub fn is_replaced(&self, worker: NodeId, boot: BootId) -> bool {
        self.workers.get(&worker).and_then(|known| *known.boot).is_some_and(|linked| linked != boot)
    }

    /// Refuses a process from another machine or data directory while the registered one has jobs and a lease. That
    /// one may only be cut off, and would run its attempts a second time.
    pub fn check_takeover(&self, node: NodeId, boot: BootId) -> Result<(), Refusal> {
        let Some(known) = self.nodes.get(&node) else { return Ok(()) };
        let has_jobs = self.held_jobs(node).next().is_some();
        if self.release < Release::FOURTH || known.boot.has_home_of(boot) || !has_jobs {
            return Ok(());
        }
        let state = "busy with jobs on another machine or in another data directory";
        Err(wrong_state(format!("node {}", known.name), state, "taking its place before its lease ends"))
    }

    /// Of two copies that link at the same time, only one passes.
    pub(super) fn check_claim(&self, worker: NodeId, claim: &WorkerClaim) -> Result<(), Refusal> {
        let known = self.workers.get(&worker).ok_or_else(|| not_found("worker", worker))?;
        if *known.boot == Some(claim.boot) {
            return Ok(());
        }
        if *known.boot != claim.earlier_boot || known.peer != claim.earlier_peer {
            return Err(wrong_state(format!("node {}", known.name), "linked anew", "taking its place"));
        }
        self.check_takeover(worker, claim.boot)
    }
}
