//! Finds out what keeps this node from working: its disk, its keys, or its firewall.

use std::sync::Arc;
use std::time::Duration;

use actors::fitness::{Fitness, Obstacle};
use containers::Executor;
use domain::NodeId;
use raft_store::{Space, Store};
use secrets::Vault;
use tokio::sync::watch;

/// How often to ask the executor for the firewall's status. It sets the rules much less often.
const FIREWALL_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the node's fitness, and the task that keeps its firewall rules in place.
pub fn watch(
    node: NodeId,
    store: Store,
    vault: Vault,
    executor: Option<Arc<dyn Executor>>,
) -> (Fitness, impl Future<Output = ()> + Send + use<>) {
    let (sender, firewall) = watch::channel(None);
    let fitness = Fitness::new(move || {
        let disk = (store.space() != Space::Enough).then_some(Obstacle::DiskFull);
        let key = actors::keys::missing_key(&store.state(), node, &vault.ids()).map(Obstacle::MissingKey);
        [disk, key, firewall.borrow().clone()].into_iter().flatten().collect()
    });
    let guard = async move {
        let Some(executor) = executor else { return };
        loop {
            match executor.ensure_firewall().await {
                Ok(()) => drop(sender.send_replace(None)),
                Err(containers::Error::Machine { why, .. }) => {
                    drop(sender.send_replace(Some(Obstacle::Firewall(why))));
                }
                // An engine that does not answer says nothing about the firewall.
                Err(error) => tracing::debug!(%error, "cannot set the firewall rules now"),
            }
            tokio::time::sleep(FIREWALL_INTERVAL).await;
        }
    };
    (fitness, guard)
}
