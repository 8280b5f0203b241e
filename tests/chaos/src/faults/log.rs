//! Faults that hit a node's Raft log.

use std::fs::{self, OpenOptions};
use std::path::Path;
use std::time::Duration;

use reqwest::Method;

use super::Planned;
use super::act::{Done, some_peer};
use crate::now_nanos;
use crate::world::{World, within};

/// At most this many bytes are cut off.
const MOST_BYTES: f64 = 20_000.0;
/// The longest time that a node may take to start, or to leave its quarantine.
const PATIENCE: Duration = Duration::from_secs(10);

/// Cuts at most `bytes` of what was written off the newest file of a stopped node's log, but never more than
/// half. Returns how many.
pub fn shorten_log(data_dir: &Path, bytes: u64) -> u64 {
    let files = fs::read_dir(data_dir.join("log")).unwrap().map(|file| file.unwrap().path());
    let newest = files.filter(|path| path.extension().is_some_and(|ending| ending == "log")).max().unwrap();
    let used =
        fs::read(&newest).unwrap().iter().rposition(|byte| *byte != 0).map_or(0, |last| last as u64 + 1);
    let cut = bytes.min(used / 2);
    OpenOptions::new().write(true).open(newest).unwrap().set_len(used - cut).unwrap();
    cut
}

/// Kills a node, often the leader, and starts it again without the end of its log.
pub(super) async fn shortened_log(world: &World, fault: &Planned) -> Done {
    // No cluster can keep an entry that all its holders lose.
    if within(PATIENCE, async || none_is_in_quarantine(world).await).await.is_none() {
        return Done { nodes: Vec::new(), words: "another log is still incomplete".to_owned(), effect: 0 };
    }
    let number = if fault.whom & (1 << 32) == 0 { world.leader() } else { some_peer(world, fault) };
    let began = now_nanos();
    let (cut, output) = {
        let node = &mut world.cluster.lock().await.nodes[number];
        node.kill();
        (shorten_log(&node.data(), 200 + (fault.strength * MOST_BYTES) as u64), node.log_file())
    };
    let noticed = || fs::read_to_string(&output).unwrap_or_default().matches("has lost its end").count();
    let before = noticed();
    world.rest(fault.lasts).await;
    world.cluster.lock().await.start_node(number);
    world.was_away(number, began);
    let effect = within(PATIENCE, async || (noticed() > before).then_some(())).await;
    Done { nodes: vec![number], words: format!("{cut} bytes cut off"), effect: u64::from(effect.is_some()) }
}

async fn none_is_in_quarantine(world: &World) -> Option<()> {
    for client in &world.clients {
        let answer = client.request(Method::GET, "/readyz").send().await.ok()?.text().await.ok()?;
        if answer.contains("quarantine") {
            return None;
        }
    }
    Some(())
}
