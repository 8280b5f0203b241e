//! Describes work that has not ended, so that a rare failure can be explained from its output alone.

use std::fmt::Write as _;

use serde_json::Value;

use crate::client::Client;
use crate::cluster::Cluster;

/// Limits the output when a whole cluster has stopped working.
const MAX_RUNS: usize = 10;

/// Returns what each running node says about its health, its tasks and the nodes, and about the jobs of these runs.
pub async fn describe(cluster: &Cluster, runs: &[&str]) -> String {
    let mut text = String::new();
    for node in cluster.running() {
        for command in [&["health", "--tasks"][..], &["node", "list"]] {
            let said = node.cli(command);
            let _ =
                writeln!(text, "--- `{}` at {}\n{}\n{}", command.join(" "), node.name, said.out, said.err);
        }
    }

    let Some(client) = cluster.running().next().map(Client::of) else { return text };
    for run in runs.iter().take(MAX_RUNS) {
        let seen = add_answer(&mut text, &client, &format!("/v1/runs/{run}")).await;
        for job in seen["jobs"].as_array().into_iter().flatten().filter_map(|job| job["id"].as_str()) {
            add_answer(&mut text, &client, &format!("/v1/jobs/{job}/why")).await;
            add_answer(&mut text, &client, &format!("/v1/jobs/{job}/attempts")).await;
        }
    }
    text
}

/// Appends a node's answer to `text`, and returns its body.
pub async fn add_answer(text: &mut String, client: &Client, path: &str) -> Value {
    let Some((status, body)) = client.get(path).await else {
        let _ = writeln!(text, "--- GET {path}: no answer");
        return Value::Null;
    };
    let _ = writeln!(text, "--- GET {path}: {status}\n{body}");
    body
}
