//! Tells the cluster which secret keys this node has (by id), and its values for the cluster-wide settings.

use std::sync::Arc;
use std::time::Duration;

use cluster_state::Retention;
use common::tasks::{Task, TaskBoard};
use domain::settings::Values;
use domain::{NodeId, Reply};
use secrets::Vault;
use state_machine::{AnnounceKeys, AnnounceSettings, Command};

use crate::replica::Replica;
use crate::wakeups::ticker;

/// How often the local keys and settings are compared with the announced ones.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Announces this node's key ids and settings whenever they differ from those in the replicated state. Waits
/// until the node is registered and every node supports the command. Runs until the future is dropped.
pub async fn keep_announced(
    vault: &Vault,
    own_settings: Arc<Values>,
    own_url: String,
    replica: &dyn Replica,
    node: NodeId,
    tasks: &TaskBoard,
) {
    let mut ticker = ticker(CHECK_INTERVAL);
    let mut key_changes = vault.changes();
    let without_url = Arc::new(Retention::fill_in(Values::clone(&own_settings)));
    let mut with_url = Arc::clone(&without_url);
    Arc::make_mut(&mut with_url).extend([domain::settings::PEER_URL.with(own_url)]);

    loop {
        let state = replica.state();
        let keys = vault.key_ids();
        let can_propose = |command: &Command| {
            state.nodes.contains(&node) && state_machine::check_release(&state, command).is_ok()
        };

        if state.keys_of(node) != &*keys {
            let command = Command::from(AnnounceKeys { node, keys });
            if can_propose(&command) {
                announce(replica, tasks, "keys for secrets", command).await;
            }
        }
        let settings = if state.release.has(domain::Capability::PeerUrls) { &with_url } else { &without_url };
        if state.announced_settings.get(&node) != Some(settings) {
            let command = Command::from(AnnounceSettings { node, values: Arc::clone(settings) });
            if can_propose(&command) {
                announce(replica, tasks, "settings", command).await;
            }
        }
        drop(state);

        tokio::select! {
            _ = ticker.tick() => {}
            () = key_changes.changed() => {}
        }
    }
}

/// Proposes an announcement and returns whether the cluster accepted it. If not, the caller retries.
pub(crate) async fn announce(replica: &dyn Replica, tasks: &TaskBoard, what: &str, command: Command) -> bool {
    let announced = match replica.propose(command).await {
        Ok(Reply::Refused(refusal)) => Err(refusal.to_string()),
        Ok(_) => Ok(()),
        Err(error) => Err(error.to_string()),
    };

    tasks.record_for(Task::Announcements, what, &announced);
    announced.is_ok()
}
