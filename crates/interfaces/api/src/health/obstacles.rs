//! Detects what prevents this node from taking work: a full disk, a missing key, or a firewall failure.

use std::sync::Arc;
use std::time::Duration;

use actors::fitness::{Fitness, Obstacle};
use common::tasks::{Task, TaskBoard};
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

/// Adds the firewall to a node's `other` obstacles. Also returns the task that keeps its rules in place.
pub fn watch(
    other: Fitness,
    executor: Option<Arc<dyn ContainerEngine>>,
    tasks: TaskBoard,
) -> (Fitness, impl Future<Output = ()> + Send + use<>) {
    let (sender, firewall) = watch::channel(None);
    let fitness = other.with_check(move || firewall.borrow().clone());
    let guard = async move {
        let Some(executor) = executor else { return };
        loop {
            let ensured = tasks.watch(Task::Firewall, executor.ensure_firewall()).await;
            tasks.record(Task::Firewall, &ensured);
            match ensured {
                Ok(()) => {
                    sender.send_replace(None);
                    // This is no obstacle, because only restricted jobs need the guard.
                    tasks.record_for(Task::Firewall, "network guard", &executor.ensure_network_guard().await);
                }
                Err(containers::Error::Machine { why, .. }) => {
                    drop(sender.send_replace(Some(Obstacle::Firewall(why.to_string()))));
                }
                // Keep the last status: an unresponsive Docker engine does not mean that the firewall is
                // broken.
                Err(_) => {}
            }
            tokio::time::sleep(FIREWALL_INTERVAL).await;
        }
    };
    (fitness, guard)
}
