//! Detects what prevents this node from taking work: a full disk, a missing key, a firewall failure, or an overdue
//! proof of progress.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use actors::fitness::{Fitness, Obstacle};
use common::tasks::{ProofState, Task, TaskBoard};
use containers::ContainerEngine;
use domain::NodeId;
use raft_store::{Space, Store};
use secrets::Vault;
use tokio::sync::watch;

/// How often to ask the executor for the firewall's status. The executor reapplies the rules much less often.
const FIREWALL_INTERVAL: Duration = Duration::from_secs(1);

/// Returns a peer's obstacles, apart from its firewall.
pub fn of_peer(node: NodeId, store: Store, vault: Vault) -> Fitness {
    Fitness::new(move || {
        let disk = (store.space() != Space::Enough).then_some(Obstacle::DiskFull);
        let key = actors::keys::missing_key(&store.state(), node, &vault.key_ids()).map(Obstacle::MissingKey);
        disk.into_iter().chain(key).collect()
    })
}

/// The proofs with which all peers are late. The monitor sets them. A worker has none.
pub type SharedFaults = watch::Sender<BTreeSet<Task>>;

/// Adds the overdue proofs to a node's `other` obstacles.
pub fn add_proofs(other: Fitness, tasks: TaskBoard, shared: SharedFaults) -> Fitness {
    other.with_check(move || {
        let shared = shared.borrow();
        let obstacle = |(proof, state): (Task, ProofState)| {
            // No job can start without the engine, but those that run need none.
            let is_engine = proof == Task::EngineProof;
            let is_shared = shared.contains(&proof);
            // Peers that are all slow go on. Those that all hang can do nothing, but their jobs have nowhere to go.
            let limit = if is_shared && !is_engine { ProofState::Hung } else { ProofState::Overdue };
            let counts = state >= limit;
            let is_hung = state == ProofState::Hung && !is_engine && !is_shared;
            counts.then(|| Obstacle::Stalled { proof: proof.rules().name.to_owned(), is_hung })
        };
        Vec::from_iter(tasks.proofs().into_iter().filter_map(obstacle))
    })
}

/// Keeps the firewall rules of jobs in place. Clones share its status.
#[derive(Clone)]
pub struct FirewallKeeper {
    executor: Arc<dyn ContainerEngine>,
    tasks: TaskBoard,
    obstacle: watch::Sender<Option<Obstacle>>,
}

impl FirewallKeeper {
    pub fn new(executor: Arc<dyn ContainerEngine>, tasks: TaskBoard) -> Self {
        Self { executor, tasks, obstacle: watch::Sender::default() }
    }

    /// Adds the firewall to a node's `other` obstacles.
    pub fn add_to(&self, other: Fitness) -> Fitness {
        let obstacle = self.obstacle.subscribe();
        other.with_check(move || obstacle.borrow().clone())
    }

    pub async fn run(self) {
        let Self { executor, tasks, obstacle } = self;
        loop {
            let ensured = tasks.watch(Task::Firewall, executor.ensure_firewall()).await;
            tasks.record(Task::Firewall, &ensured);
            match ensured {
                Ok(()) => {
                    obstacle.send_replace(None);
                    // This is no obstacle, because only restricted jobs need the guard.
                    tasks.record_for(Task::Firewall, "network guard", &executor.ensure_network_guard().await);
                }
                Err(containers::Error::Machine { why, .. }) => {
                    drop(obstacle.send_replace(Some(Obstacle::Firewall(why.to_string()))));
                }
                // Keep the last status: an unresponsive Docker engine does not mean that the firewall is
                // broken.
                Err(_) => {}
            }
            tokio::time::sleep(FIREWALL_INTERVAL).await;
        }
    }
}
