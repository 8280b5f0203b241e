//! Builds and tests small projects in ten languages, with workflows as people write them, on three nodes whose leader is
//! killed meanwhile.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use fixtures::PrivateGit;
use reqwest::{Method, StatusCode};
use serde::Serialize;
use serde_json::{Value, json};

use crate::cluster::{Cluster, Plan};
use crate::push::{SECRET, Webhook};
use crate::{now_millis, until};

/// How many jobs must run when the leader is killed.
const RUNNING: usize = 3;
/// The killed node starts again after this time.
const AWAY: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(200);

/// The job of one language.
#[derive(Debug, Clone, Serialize)]
pub struct Row {
    pub workflow: String,
    pub outcome: String,
    pub attempts: u64,
    pub seconds: u64,
    /// The end of the log of a job that did not succeed.
    pub log: String,
}

/// Runs all jobs in containers of `image`.
pub async fn run(image: &str) -> Vec<Row> {
    let plan = Plan {
        environment: vec![
            ("TROUPE_RUNNER__DEFAULT_IMAGE", image.into()),
            ("TROUPE_NODE__LABELS", r#"["ubuntu-latest"]"#.into()),
        ],
        ..Plan::docker(3)
    };
    let git = PrivateGit::start("", "", "").unwrap();
    std::fs::remove_dir_all(git.repo().join(".github")).unwrap();
    let projects = Path::new(env!("CARGO_MANIFEST_DIR")).join("languages/.");
    assert!(Command::new("cp").arg("-r").arg(projects).arg(git.repo()).status().unwrap().success());
    let commit = git.commit("readme", "Ten languages\n").unwrap();
    let mut cluster = Cluster::start_with(&plan).await;
    let body = json!({ "clone_url": git.url(), "webhook_secret": SECRET });
    let added = cluster.nodes[0].request(Method::PUT, "/v1/repos/demo").json(&body).send().await.unwrap();
    assert_eq!(added.status(), StatusCode::CREATED);
    let leader = cluster.leader().await;
    let (other, _) = cluster.others(leader);
    let delivery = Webhook::push(&commit, "1").accepted(&cluster.nodes[other]).await;
    let runs = until("the push has become runs", async || {
        let seen = cluster.nodes[other].try_get(&format!("/v1/deliveries/{delivery}")).await?;
        let runs: Vec<String> = serde_json::from_value(seen["runs"].clone()).ok()?;
        (!runs.is_empty()).then_some(runs)
    })
    .await;
    until("some jobs run", async || {
        let mut running = 0;
        for run in &runs {
            let seen = cluster.nodes[other].try_get(&format!("/v1/runs/{run}")).await?;
            running += usize::from(seen["jobs"][0]["state"] == "running");
        }
        (running >= RUNNING).then_some(())
    })
    .await;
    cluster.nodes[leader].kill();
    tokio::time::sleep(AWAY).await;
    cluster.nodes[leader].start();
    let mut rows = Vec::new();
    for run in &runs {
        rows.push(row(&cluster, other, &finished(&cluster, other, run).await).await);
    }
    rows.sort_by(|one, other| one.workflow.cmp(&other.workflow));
    rows
}

/// Installing packages takes minutes, so only the jobs' own time limits end this.
async fn finished(cluster: &Cluster, node: usize, run: &str) -> Value {
    loop {
        let seen = cluster.nodes[node].try_get(&format!("/v1/runs/{run}")).await;
        if let Some(seen) = seen.filter(|seen| seen["outcome"].is_string()) {
            return seen;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn row(cluster: &Cluster, node: usize, run: &Value) -> Row {
    let job = &run["jobs"][0];
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let number = |name: &str| job[name].as_u64().unwrap_or_default();
    let outcome = text(&run["outcome"]);
    let attempts = number("attempts");
    let mut log = String::new();
    if outcome != "succeeded" {
        let path = format!("/v1/attempts/{}/{attempts}/log", text(&job["id"]));
        let bytes = cluster.nodes[node].bytes(&path).await;
        let all = String::from_utf8_lossy(&bytes);
        log = all.lines().rev().take(20).collect::<Vec<_>>().into_iter().rev().collect::<Vec<_>>().join("\n");
    }
    let ended = job["finished_at"].as_u64().unwrap_or_else(now_millis);
    let seconds = ended.saturating_sub(number("started_at")) / 1000;
    Row { workflow: text(&run["name"]), outcome, attempts, seconds, log }
}
