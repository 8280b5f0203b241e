//! Faults that hit the output of jobs while it is stored, while it is copied, and afterwards.

use std::time::{Duration, Instant};

use reqwest::Method;
use serde_json::Value;

use super::act::{Done, kill_nodes, some_node, some_peer};
use super::{LONGEST, MIN_FREE_MIB, Planned};
use crate::client::change;
use crate::history::Answer;
use crate::stored::{self, BlobFile, partial_bytes};
use crate::world::{World, within};
use crate::{now_nanos, upload};

/// Flips a byte in a blob of which another node has a good copy. It stays flipped until the node mends it.
pub(super) async fn flipped_byte(world: &World, fault: &Planned) -> Done {
    let number = some_peer(world, fault);
    let mut disks = world.disks().await;
    let mut own = stored::blobs(&disks.remove(number));
    let others: Vec<_> = disks.iter().flat_map(|data| stored::blobs(data)).collect();
    let twins = |blob: &BlobFile| Vec::from_iter(others.iter().filter(|other| other.digest == blob.digest));
    own.retain(|blob| blob.size > 0 && !twins(blob).is_empty());
    let first = (fault.whom >> 32) as usize % own.len().max(1);
    own.rotate_left(first);
    let chosen = own.iter().find(|blob| blob.is_intact() && twins(blob).iter().all(|twin| twin.is_intact()));
    let words = chosen.and_then(|blob| {
        let offset = (blob.size as f64 * fault.strength) as u64;
        blob.flip(offset).ok().map(|()| format!("byte {offset} of {}", blob.digest))
    });
    Done { nodes: vec![number], effect: u64::from(words.is_some()), words: words.unwrap_or_default() }
}

/// Leaves a node room for a job's file and for half of its upload, until the job's first attempt has ended.
pub(super) async fn full_during_upload(world: &World, fault: &Planned) -> Done {
    let number = some_node(world, fault);
    let run = submit_upload(world, number).await;
    let words = run_with_little_room(world, number, run, upload::MIB * 3 / 2, fault.lasts).await;
    Done { nodes: vec![number], effect: u64::from(upload::was_refused(&words)), words }
}

/// Kills the sender or the receiver of a copy that is under way, for longer than a lease.
pub(super) async fn lost_during_copy(world: &World, fault: &Planned) -> Done {
    let sender = some_node(world, fault);
    let disks = world.disks().await;
    let began = Instant::now();
    let is_submitted = submit_upload(world, sender).await.is_some();
    // All other blobs of a chaos run are smaller.
    let is_halfway = |bytes| (100_000..upload::MIB << 19).contains(&bytes);
    let receives = |node: &usize| *node != sender && partial_bytes(&disks[*node]).is_some_and(is_halfway);
    while is_submitted && began.elapsed() < LONGEST && !world.is_stopped() {
        if let Some(receiver) = (0..disks.len()).find(receives) {
            let (node, role) = if fault.strength < 0.5 { (sender, "sender") } else { (receiver, "receiver") };
            return Done { words: role.to_owned(), ..kill_nodes(world, &[node], fault, now_nanos()).await };
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    Done { nodes: Vec::new(), words: "no copy began".to_owned(), effect: 0 }
}

/// Leaves a node `room_mib` above its reserve during the first attempt of a run, and returns that attempt's reason.
/// Empty if it does not start or end in time.
pub(super) async fn run_with_little_room(
    world: &World,
    node: usize,
    run: Option<String>,
    room_mib: u64,
    limit: Duration,
) -> String {
    let Some(run) = run else { return String::new() };
    let first_attempt = async || world.clients[node].found(&format!("/v1/attempts/{run}.0/1")).await;
    // Other faults often delay the job for longer than this one lasts.
    if within(LONGEST, first_attempt).await.is_none() || world.is_stopped() {
        return String::new();
    }
    world.cluster.lock().await.disks[node].leave(MIN_FREE_MIB + room_mib);
    let reason = within(limit, async || {
        let attempt = first_attempt().await?;
        attempt["outcome"].as_str().and(attempt["reason"].as_str()).map(str::to_owned)
    });
    let reason = reason.await.unwrap_or_default();
    world.cluster.lock().await.disks[node].empty();
    reason
}

async fn submit_upload(world: &World, node: usize) -> Option<String> {
    let job = upload::job(&world.history().nodes[node].name);
    submit_to(world, node, &job).await
}

/// Returns the run, or None if other faults keep the node from accepting it.
pub(super) async fn submit_to(world: &World, node: usize, job: &Value) -> Option<String> {
    let key = now_nanos().to_string();
    within(Duration::from_secs(3), async || {
        let request = world.clients[node].request(Method::POST, "/v1/runs").header("idempotency-key", &key);
        match change(request.json(job)).await {
            Answer::Done(run) => Some(run),
            Answer::Refused(_) | Answer::Uncertain(_) => None,
        }
    })
    .await
}
