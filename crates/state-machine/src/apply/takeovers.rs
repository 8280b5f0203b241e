//! Decides when a new process may take the place of a node's earlier one, which may be a copy that still runs
//! (docs/adr/0056).

use cluster_state::{ClusterState, WorkerClaim};
use domain::{NodeId, Refusal, not_found, wrong_state};

/// Of two copies that link at the same time, only one passes.
pub(super) fn check_claim(state: &ClusterState, worker: NodeId, claim: &WorkerClaim) -> Result<(), Refusal> {
    let known = state.workers.get(&worker).ok_or_else(|| not_found("worker", worker))?;
    if *known.boot == Some(claim.boot) {
        return Ok(());
    }
    if *known.boot != claim.earlier_boot || known.peer != claim.earlier_peer {
        return Err(wrong_state(format!("node {}", known.name), "linked anew", "taking its place"));
    }
    state.check_takeover(worker, claim.boot)
}
