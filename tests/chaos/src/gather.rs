//! After all faults are undone, waits until all work has finished and collects the final state. If something
//! does not finish in time, this is recorded and collecting continues, because the rest is still worth
//! checking.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::Duration;

use futures::future::join_all;
use reqwest::Method;
use serde_json::{Value, json};

use crate::client::{Client, change};
use crate::containers::Docker;
use crate::evidence::claimant;
use crate::history::{Action, Answer, Attempt, Gauges, Operation, Output, View};
use crate::round::WARM_CONTAINERS;
use crate::stored;
use crate::work::{NO_NODE, print_time};
use crate::world::{World, within};

/// Time limit for agreeing on a leader, and for each fresh job.
const SOON: Duration = Duration::from_secs(60);
/// Time limit for finishing all requested work.
const ALL: Duration = Duration::from_secs(240);
/// Time limit for everything else after one wait has timed out.
const SHORT: Duration = Duration::from_secs(10);
/// Time limit for removing leftovers, and for nodes to catch up.
const TIDY: Duration = Duration::from_secs(30);
/// The history has this many bytes of each artifact, besides its digest.
const RECORDED_BYTES: usize = 200;

/// Waits until the cluster is idle, and then collects its state.
pub async fn gather(world: &World) {
    if !settles(world).await && !world.history().deaths.is_empty() {
        // Without a majority no node can answer.
        return;
    }
    all_expanded(world).await;
    all_ends(world).await;
    // Run these last, because they would queue behind all other jobs.
    fresh_jobs(world).await;
    nothing_left(world).await;
    all_copied(world).await;
    views(world).await;
    outputs(world).await;
    copies(world).await;
    gauges(world).await;
    well_again(world).await;
}

/// Checks that every peer calls the cluster well, without anybody's help.
async fn well_again(world: &World) {
    for (number, client) in (1..).zip(&world.clients[..world.peers]) {
        let mut last = Value::Null;
        let is_well = within(time_limit(world, SOON), async || {
            last = client.health().await?;
            (last["well"] == true).then_some(())
        });
        match is_well.await {
            Some(()) => kept(world, "unfinished"),
            None => world.history().unfinished.push(format!("node-{number} still says {}", last["findings"])),
        }
    }
}

/// Returns the time limit to use. After one wait has timed out, the limits are short: what depends on it will
/// probably time out too.
fn time_limit(world: &World, limit: Duration) -> Duration {
    let history = world.history();
    if history.unfinished.is_empty() && history.deaths.is_empty() { limit } else { limit.min(SHORT) }
}

fn kept(world: &World, promise: &str) {
    *world.history().waits.entry(promise.to_owned()).or_default() += 1;
}

/// Waits until every node knows a leader and shows all nodes as not lost. Returns false if a node does not.
async fn settles(world: &World) -> bool {
    let mut all = true;
    for (number, client) in (1..).zip(&world.clients) {
        let settled = within(time_limit(world, SOON), async || {
            let led = client.found("/v1/cluster").await?["leader"].is_string();
            let nodes = client.found("/v1/nodes").await?;
            let live = nodes["items"].as_array()?.iter().filter(|node| node["lost"] == false).count();
            (led && live == world.clients.len()).then_some(())
        })
        .await;
        match settled {
            Some(()) => kept(world, "unfinished"),
            None => {
                let words = format!(
                    "node-{number} does not know a leader and all nodes {SOON:?} after the faults ended"
                );
                world.history().unfinished.push(words);
                all = false;
            }
        }
    }
    all
}

/// Checks that each node can run a new job.
async fn fresh_jobs(world: &World) {
    let nodes = world.history().nodes.clone();
    for (number, node) in nodes.iter().enumerate() {
        // Submit through a node other than the one that runs the job.
        let client = &world.clients[(number + 1) % nodes.len()];
        let script = print_time("end");
        let body = json!({ "name": "fresh", "script": script, "labels": [node.name], "memory_mib": 64 });
        let made = within(time_limit(world, SOON), async || {
            let request = client.request(Method::POST, "/v1/runs").header("idempotency-key", &node.name);
            match change(request.json(&body)).await {
                Answer::Done(run) => Some(run),
                Answer::Refused(_) | Answer::Uncertain(_) => None,
            }
        })
        .await;
        let path = format!("/v1/runs/{}", made.unwrap_or_default());
        let ended = within(time_limit(world, SOON), async || {
            client.found(&path).await?["outcome"].as_str().map(str::to_owned)
        })
        .await;
        match ended.as_deref() {
            Some("succeeded") => kept(world, "unfinished"),
            other => {
                let words = format!("a fresh job for {} is {other:?} after {SOON:?}", node.name);
                world.history().unfinished.push(words);
            }
        }
    }
}

/// Waits until every accepted push has become a run.
async fn all_expanded(world: &World) {
    let accepted = |operation: &Operation| match (&operation.action, &operation.answer) {
        (Action::Push { .. }, Answer::Done(delivery)) => Some(delivery.clone()),
        _ => None,
    };
    let mut pending: BTreeSet<String> = world.history().operations.iter().filter_map(accepted).collect();
    let client = &world.clients[0];
    let mut last = BTreeMap::new();
    within(time_limit(world, SOON), async || {
        for delivery in pending.clone() {
            let seen = client.found(&format!("/v1/deliveries/{delivery}")).await?;
            if seen["state"] == "expanded" {
                pending.remove(&delivery);
            }
            last.insert(delivery, seen);
        }
        pending.is_empty().then_some(())
    })
    .await;
    if pending.is_empty() {
        return kept(world, "unfinished");
    }
    let words = |delivery| {
        format!("a push has not become a run {SOON:?} after the faults ended: {:?}", last.get(delivery))
    };
    let mut history = world.history();
    history.unfinished.extend(pending.iter().map(words));
    history.pending = pending;
}

/// Returns the unfinished runs, except those whose jobs no node can run.
async fn open_runs(client: &Client) -> Option<Vec<Value>> {
    let mut open = Vec::new();
    for run in ids(client, "&outcome=open").await? {
        let run = client.found(&format!("/v1/runs/{run}")).await?;
        let jobs = run["jobs"].as_array()?;
        let nobodys = |job: &Value| {
            job["labels"].as_array().is_some_and(|labels| labels.iter().any(|label| label == NO_NODE))
                && job["cancel_requested"] == false
        };
        if run["outcome"].is_null() && !jobs.iter().all(nobodys) {
            open.push(run);
        }
    }
    Some(open)
}

async fn all_ends(world: &World) {
    let client = &world.clients[0];
    let ended = within(time_limit(world, ALL), async || open_runs(client).await.filter(Vec::is_empty)).await;
    if ended.is_some() {
        return kept(world, "unfinished");
    }
    let open = open_runs(client).await.unwrap_or_default();
    let words =
        open.iter().map(|run| format!("a run has not finished {ALL:?} after the faults ended: {run}"));
    world.history().unfinished.extend(words);
}

/// Waits until no node has containers, workspaces or more networks than slots.
async fn nothing_left(world: &World) {
    let (docker, places) = {
        let cluster = world.cluster.lock().await;
        let places: Vec<_> = cluster.nodes.iter().map(|node| (node.name.clone(), node.data())).collect();
        (cluster.docker().clone(), places)
    };
    let nodes = world.history().nodes.clone();
    for (node, (name, data)) in nodes.iter().zip(places) {
        let look = || left_on(&docker, node, &name, &data.join("attempts"));
        match within(time_limit(world, TIDY), async || look().is_empty().then_some(())).await {
            Some(()) => kept(world, "left"),
            None => world.history().left.extend(look()),
        }
    }
}

fn left_on(
    docker: &Docker,
    node: &crate::history::Node,
    name: &str,
    attempts: &std::path::Path,
) -> Vec<String> {
    let is_waiting = |container: &String| matches!(Vec::from_iter(container.split_whitespace())[..], [_, own] if claimant(own).is_none());
    let (waiting, used): (Vec<_>, Vec<_>) = docker.containers(&node.id).into_iter().partition(is_waiting);
    let extra = waiting.iter().skip(usize::from(WARM_CONTAINERS) * node.slots);
    let mut left = Vec::from_iter(
        used.iter().chain(extra).map(|container| format!("{name} left a container: {container}")),
    );
    let networks = docker.networks(&node.id).len();
    if networks > node.slots {
        left.push(format!("{name} has {networks} networks but only {} slots", node.slots));
    }
    for attempt in fs::read_dir(attempts).into_iter().flatten().flatten() {
        if attempt.path().join("workspace").exists() {
            left.push(format!("{name} left the workspace of {}", attempt.file_name().display()));
        }
    }
    if fs::read_dir(attempts.join("trash")).is_ok_and(|mut trash| trash.next().is_some()) {
        left.push(format!("{name} has not emptied its trash"));
    }
    left
}

/// Returns the ids of all runs, newest first.
async fn ids(client: &Client, filter: &str) -> Option<Vec<String>> {
    let runs = client.all("/v1/runs", filter).await?;
    Some(runs.iter().filter_map(|run| Some(run["id"].as_str()?.to_owned())).collect())
}

async fn view(client: &Client) -> Option<View> {
    let cluster = client.found("/v1/cluster").await?;
    let state = (cluster["applied"].as_u64()?, cluster["state_hash"].as_str()?.to_owned());
    let mut view = View { state, ..View::default() };
    for id in ids(client, "").await? {
        let run = client.found(&format!("/v1/runs/{id}")).await?;
        for job in run["jobs"].as_array().into_iter().flatten() {
            let job = job["id"].as_str()?;
            let attempts = client.found(&format!("/v1/jobs/{job}/attempts")).await?;
            view.attempts.insert(job.to_owned(), attempts);
        }
        view.runs.insert(id, run);
    }
    Some(view)
}

/// Waits until all nodes show the same state. Records the last state of each node in any case.
async fn views(world: &World) {
    let mut last = Vec::new();
    let same = within(time_limit(world, TIDY), async || {
        let mut views = Vec::new();
        for client in &world.clients {
            views.push(view(client).await?);
        }
        last = views;
        last.windows(2).all(|two| two[0] == two[1]).then_some(())
    })
    .await;
    let mut history = world.history();
    if last.is_empty() && same.is_none() {
        history.unfinished.push("not every node shows its runs after the faults ended".to_owned());
    }
    history.views = last;
}

/// Reads the output and artifacts of every attempt through every node.
async fn outputs(world: &World) {
    let attempts: Vec<Attempt> = {
        let history = world.history();
        let all = history.views.first().into_iter().flat_map(|view| view.attempts.values());
        let of_job = |value: &Value| serde_json::from_value::<Vec<Attempt>>(value["items"].clone()).ok();
        all.filter_map(of_job).flatten().collect()
    };
    let mut outputs = BTreeMap::new();
    for attempt in &attempts {
        let mut read = join_all(world.clients.iter().map(|client| output(client, attempt))).await;
        if read.windows(2).all(|two| two[0] == two[1]) {
            kept(world, "bad_copies");
        } else {
            world
                .history()
                .bad_copies
                .push(format!("nodes serve different output of {}: {read:?}", attempt.id));
        }
        outputs.insert(attempt.id.clone(), read.swap_remove(0));
    }
    world.history().outputs = outputs;
}

async fn output(client: &Client, attempt: &Attempt) -> Output {
    let path = format!("/v1/attempts/{}", attempt.id);
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let log = client.bytes(&format!("{path}/log")).await;
    let mut output = Output { log: log.as_deref().map(text), ..Output::default() };
    for artifact in &attempt.artifacts {
        if let Some(bytes) = client.bytes(&format!("{path}/artifacts/{}", artifact.path)).await {
            let first = text(&bytes[..bytes.len().min(RECORDED_BYTES)]);
            output.artifacts.insert(artifact.path.clone(), (stored::sha256(&bytes), first));
        }
    }
    output
}

/// Waits until all logs are sealed and copied, so that the state stands still. [`copies`] reports it if not.
async fn all_copied(world: &World) {
    let ask = async || world.clients[0].found("/v1/storage").await.filter(stored::is_complete);
    within(time_limit(world, SOON), ask).await;
}

/// Waits until the disks have all copies, undamaged. Reading the output has shown each node its damaged ones.
async fn copies(world: &World) {
    let disks = world.disks().await;
    let mut checked = Err("node-1 does not show its storage".to_owned());
    within(time_limit(world, TIDY), async || {
        checked = stored::check_copies(&world.clients[0].found("/v1/storage").await?, &disks);
        checked.clone().ok()
    })
    .await;
    match checked {
        Ok(()) => kept(world, "bad_copies"),
        Err(words) => world.history().bad_copies.push(words),
    }
}

/// Waits until the nodes' metrics match the actual state. Records the last values in any case.
async fn gauges(world: &World) {
    let (slots, queue) = {
        let history = world.history();
        let slots: Vec<u64> = history.nodes.iter().map(|node| node.slots as u64).collect();
        (slots, history.views.first().map(counted).unwrap_or_default())
    };
    let mut last = Vec::new();
    within(time_limit(world, TIDY), async || {
        let mut all = Vec::new();
        for client in &world.clients {
            all.push(parse(&client.metrics().await?));
        }
        last = all;
        let is_right = |(gauges, slots): (&Gauges, &u64)| {
            let counts = |(state, count): (&String, &u64)| queue.get(state).unwrap_or(&0) == count;
            gauges.slots.get("idle") == Some(slots) && (!gauges.leads || gauges.queue.iter().all(counts))
        };
        last.iter().zip(&slots).all(is_right).then_some(())
    })
    .await;
    world.history().gauges = last;
}

/// Counts the jobs in each state. Pure.
fn counted(view: &View) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for job in view.runs.values().filter_map(|run| run["jobs"].as_array()).flatten() {
        *counts.entry(job["state"].as_str().unwrap_or_default().to_owned()).or_default() += 1;
    }
    counts
}

/// Reads metrics in Prometheus' format. Pure.
fn parse(text: &str) -> Gauges {
    let mut gauges = Gauges::default();
    for line in text.lines() {
        let labelled = |name: &str| {
            let (state, value) = line.strip_prefix(name)?.strip_prefix("{state=\"")?.split_once("\"} ")?;
            Some((state.to_owned(), value.parse::<f64>().ok()? as u64))
        };
        gauges.queue.extend(labelled("troupe_queue_jobs"));
        gauges.slots.extend(labelled("troupe_runner_slots"));
        gauges.leads |= line == "troupe_raft_leader 1";
    }
    gauges
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gauges_are_read() {
        let text = "# HELP troupe_raft_leader 1\ntroupe_raft_leader 1\ntroupe_queue_jobs{state=\"queued\"} 3\n\
                    troupe_runner_slots{state=\"idle\"} 2\ntroupe_runner_slots{state=\"busy\"} 0\n";
        let expected = Gauges {
            leads: true,
            queue: [("queued".to_owned(), 3)].into(),
            slots: [("idle".to_owned(), 2), ("busy".to_owned(), 0)].into(),
        };
        assert_eq!(parse(text), expected);
        assert!(!parse("troupe_raft_leader 0\n").leads);
    }
}
