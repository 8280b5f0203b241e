//! Submits jobs continuously, with one client per node, and records which submits were acknowledged.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::client::Client;
use crate::node::Node;
use crate::until;

/// The pause of each client between two submits. Some submits are always in progress, but the cluster has
/// time for other work.
const PAUSE: Duration = Duration::from_millis(10);
/// After this many submits beyond those that the test has waited for, the clients slow down. Otherwise a slow machine
/// would get a longer log to replay, and become slower still.
const QUICK_SUBMITS: usize = 150;
const LONG_PAUSE: Duration = Duration::from_millis(500);

/// Submits jobs until it is stopped.
pub struct Submits {
    stop: Arc<AtomicBool>,
    accepted: Arc<AtomicUsize>,
    /// The number of acknowledged submits that the test has last waited for.
    goal: Arc<AtomicUsize>,
    clients: JoinSet<Seen>,
}

/// The results of the submits.
#[derive(Debug, Default)]
pub struct Seen {
    /// Ids of the acknowledged runs.
    pub accepted: Vec<String>,
    /// For each failed submit, the node and its answer or the error.
    pub failed: Vec<String>,
}

impl Submits {
    /// Starts one client per node. No node can run the submitted jobs, so they stay in the queue.
    #[must_use]
    pub fn start<'a>(nodes: impl IntoIterator<Item = &'a Node>) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let accepted = Arc::new(AtomicUsize::new(0));
        let goal = Arc::new(AtomicUsize::new(0));
        let mut clients = JoinSet::new();
        for node in nodes {
            let request = node.request(Method::POST, "/v1/runs");
            let request = request.json(&json!({ "script": "true", "labels": ["no-such-node"] }));
            let name = node.name.clone();
            let stop = Arc::clone(&stop);
            let count = Arc::clone(&accepted);
            let goal = Arc::clone(&goal);
            clients.spawn(async move {
                let mut seen = Seen::default();
                while !stop.load(Ordering::Relaxed) {
                    match submit(request.try_clone().expect("its body is in memory")).await {
                        Ok(run) => {
                            seen.accepted.push(run);
                            count.fetch_add(1, Ordering::Relaxed);
                        }
                        Err(why) => seen.failed.push(format!("{name}: {why}")),
                    }
                    let is_quick =
                        count.load(Ordering::Relaxed) < goal.load(Ordering::Relaxed) + QUICK_SUBMITS;
                    tokio::time::sleep(if is_quick { PAUSE } else { LONG_PAUSE }).await;
                }
                seen
            });
        }
        Self { stop, accepted, goal, clients }
    }

    /// Waits until this many more submits are acknowledged.
    pub async fn more(&self, count: usize) {
        let goal = self.accepted.load(Ordering::Relaxed) + count;
        self.goal.store(goal, Ordering::Relaxed);
        until(format!("{count} more submits are acknowledged"), async || {
            (self.accepted.load(Ordering::Relaxed) >= goal).then_some(())
        })
        .await;
    }

    /// Stops the clients and returns their results.
    pub async fn end(mut self) -> Seen {
        self.stop.store(true, Ordering::Relaxed);
        let mut all = Seen::default();
        while let Some(seen) = self.clients.join_next().await {
            let seen = seen.unwrap();
            all.accepted.extend(seen.accepted);
            all.failed.extend(seen.failed);
        }
        all
    }
}

impl Seen {
    /// Waits until every node knows every acknowledged run. Fails if a run was acknowledged twice.
    pub async fn all_are_in(&self, nodes: &[Node]) {
        let wanted: HashSet<&str> = self.accepted.iter().map(String::as_str).collect();
        assert_eq!(wanted.len(), self.accepted.len(), "a run was acknowledged twice");
        for node in nodes {
            until(format!("{} knows all acknowledged runs", node.name), async || {
                let found = runs(node).await?;
                wanted.iter().all(|run| found.contains(*run)).then_some(())
            })
            .await;
        }
    }
}

async fn submit(request: reqwest::RequestBuilder) -> Result<String, String> {
    let answer = request.send().await.map_err(|error| format!("{error:?}"))?;
    let status = answer.status();
    let body: Value = answer.json().await.map_err(|error| format!("{status}, {error:?}"))?;
    match (status, body["id"].as_str()) {
        (StatusCode::CREATED, Some(run)) => Ok(run.to_owned()),
        _ => Err(format!("{status}, {body}")),
    }
}

/// Returns the ids of all runs that a node knows.
async fn runs(node: &Node) -> Option<HashSet<String>> {
    let runs = Client::of(node).all("/v1/runs", "").await?;
    Some(runs.iter().filter_map(|run| Some(run["id"].as_str()?.to_owned())).collect())
}
