//! Runs one node with settings that differ from those of the others.

use reqwest::Method;
use serde_json::json;

use super::Planned;
use super::act::{Done, some_peer};
use crate::now_nanos;
use crate::world::{World, within};

/// If the cluster obeyed them, it would lose its quorum with one node, its copies, and runs when a clock is ahead.
const SETTINGS: [(&str, &str); 4] = [
    ("TROUPE_CLUSTER__MAX_VOTERS", "1"),
    ("TROUPE_CLUSTER__DEAD_AFTER_MS", "1000"),
    ("TROUPE_STORAGE__REPLICAS", "1"),
    ("TROUPE_QUEUE__RETENTION_HOURS", "1"),
];

pub(super) async fn other_settings(world: &World, fault: &Planned) -> Done {
    let number = some_peer(world, fault);
    let name = restart(world, number, &SETTINGS).await;
    let client = &world.clients[number];
    let noticed_while_leading = within(fault.lasts / 2, async || {
        let transfer =
            client.request(Method::POST, "/v1/cluster/transfer-leader").json(&json!({ "to": name }));
        transfer.send().await.ok()?.error_for_status().ok()?;
        let health = client.found("/v1/health").await?;
        health["findings"].as_array()?.iter().any(|finding| finding["check"] == "settings").then_some(())
    });
    let effect = u64::from(noticed_while_leading.await.is_some());
    world.rest(fault.lasts / 2).await;
    restart(world, number, &[]).await;
    Done { nodes: vec![number], words: String::new(), effect }
}

/// Kills the node and starts it with these of [`SETTINGS`]. Returns its name.
async fn restart(world: &World, number: usize, settings: &[(&'static str, &str)]) -> String {
    let began = now_nanos();
    let mut cluster = world.cluster.lock().await;
    let node = &mut cluster.nodes[number];
    if node.runs() {
        node.kill();
    }
    node.environment.retain(|(name, _)| SETTINGS.iter().all(|(other, _)| other != name));
    node.environment.extend(settings.iter().map(|(name, value)| (*name, value.into())));
    cluster.start_node(number);
    world.was_away(number, began);
    cluster.nodes[number].name.clone()
}
