//! What a node shows: API responses and output of the command line, by request.

use std::collections::BTreeMap;

use futures::{StreamExt, stream};
use reqwest::Method;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::client::Client;
use crate::node::Node;

/// By `GET PATH`, or by the arguments of `troupe`.
pub type Seen = BTreeMap<String, Answer>;

/// An API response, or the result of a command.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Answer {
    /// HTTP status, or exit code.
    pub code: i32,
    /// Parsed JSON, a list if each line is JSON, or text.
    pub body: Value,
}

const GET: &str = "GET ";
/// Each read waits for the leader, and concurrent reads share that wait.
const CONCURRENT_REQUESTS: usize = 8;

/// Sends all requests to a node.
pub async fn look(node: &Node, requests: &[String]) -> Seen {
    let paths = requests.iter().filter_map(|request| request.strip_prefix(GET));
    let answers = paths.map(async |path| (format!("{GET}{path}"), get(node, path).await));
    let mut seen: Seen = stream::iter(answers).buffer_unordered(CONCURRENT_REQUESTS).collect().await;
    for command in requests.iter().filter(|request| !request.starts_with(GET)) {
        let said = node.cli(&command.split(' ').collect::<Vec<_>>());
        seen.insert(command.clone(), Answer { code: said.code, body: read(&said.out) });
    }
    seen
}

async fn get(node: &Node, path: &str) -> Answer {
    let answer = node.request(Method::GET, path).send().await.unwrap();
    let code = i32::from(answer.status().as_u16());
    Answer { code, body: read(&String::from_utf8_lossy(&answer.bytes().await.unwrap())) }
}

fn read(text: &str) -> Value {
    let lines = || text.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>();
    serde_json::from_str(text).or_else(|_| lines().map(Value::Array)).unwrap_or_else(|_| text.into())
}

/// Lists every request about the data that a node has now. `deliveries` are those without a run.
pub async fn requests(node: &Node, deliveries: &[String]) -> Vec<String> {
    let client = Client::of(node);
    let all = async |path: &str| client.all(path, "").await.unwrap_or_else(|| panic!("cannot list {path}"));
    let mut paths = vec![
        "/v1/repos",
        "/v1/runs?limit=500",
        "/v1/runs?outcome=open",
        "/v1/runs?repo=demo",
        "/v1/jobs?limit=500",
        "/v1/jobs?state=held",
        "/v1/nodes",
        "/v1/cluster",
        "/v1/cluster/members",
        "/v1/tokens",
        "/v1/queue/policy",
        "/v1/notifications",
        "/v1/repos/demo/secrets?environment=Production",
        "/v1/connections",
        "/v1/people",
        "/v1/roles",
        "/v1/policies",
        "/v1/pools",
        "/v1/identity",
        "/v1/provenance/keys",
        "/v1/tests/demo",
        "/v1/settings",
        "/v1/network/lists",
        "/v1/schedules",
        "/v1/deployments/tuned-2",
        "/v1/tests/tuned-1",
        "/v1/deployments/demo",
        "/v1/deployments/past",
        // The usage of `demo` grows when its running jobs are lost.
        "/v1/usage?repo=past",
        "/v1/usage.csv?repo=past",
    ]
    .into_iter()
    .map(str::to_owned)
    .collect::<Vec<_>>();
    let mut said = vec![
        "runs --limit 500",
        "runs --outcome open",
        "jobs --limit 500",
        "jobs --state held",
        "nodes",
        "repo list",
        "token list",
        "status",
        "cluster members",
    ]
    .into_iter()
    .map(str::to_owned)
    .collect::<Vec<_>>();
    for repo in all("/v1/repos").await {
        let name = text(&repo["name"]);
        paths.push(format!("/v1/repos/{name}"));
        paths.push(format!("/v1/repos/{name}/workflows"));
        for kind in ["secret", "variable", "environment", "cache"] {
            paths.push(format!("/v1/repos/{name}/{kind}s"));
            said.push(format!("{kind} list {name}"));
        }
    }
    for policy in client.found("/v1/policies").await.expect("a list")["items"].as_array().expect("a list") {
        // Each team has a policy, a prefix with secrets and variables, and one repository.
        let prefix = text(&policy["repos"]);
        paths.extend(["secrets", "variables"].map(|kind| format!("/v1/repos/{prefix}/{kind}")));
        paths.push(format!("/v1/repos/{}/variables?environment=guarded", prefix.replace('*', "app")));
    }
    paths.extend(audit_pages(&client).await);
    let mut deliveries = deliveries.to_vec();
    for run in all("/v1/runs").await {
        let id = text(&run["id"]);
        deliveries.extend(run["delivery"].as_str().map(str::to_owned));
        paths.extend([format!("/v1/runs/{id}"), format!("/v1/runs/{id}/artifacts")]);
        if let Some((repo, commit)) = run["repo"].as_str().zip(run["commit"].as_str()) {
            paths.push(format!("/v1/verdicts/{repo}/{commit}"));
        }
        said.push(format!("run show {id} --steps"));
    }
    deliveries.sort();
    deliveries.dedup();
    paths.extend(deliveries.iter().map(|delivery| format!("/v1/deliveries/{delivery}")));
    said.extend(deliveries.first().map(|delivery| format!("delivery {delivery}")));
    for job in all("/v1/jobs").await {
        let id = text(&job["id"]);
        paths.push(format!("/v1/jobs/{id}"));
        paths.push(format!("/v1/jobs/{id}/attempts"));
        for number in 1..=job["attempts"].as_u64().expect("a number") {
            let attempt = format!("/v1/attempts/{id}/{number}");
            paths.extend([attempt.clone(), format!("{attempt}/log"), format!("{attempt}/artifacts")]);
            paths.push(format!("{attempt}/failure"));
            let kept = client.found(&format!("{attempt}/artifacts")).await.expect("a list");
            for artifact in kept["items"].as_array().expect("a list") {
                let name = text(&artifact["name"]);
                let path = text(&artifact["path"]);
                let of = if name.is_empty() { String::new() } else { format!("?name={name}") };
                paths.push(format!("{attempt}/artifacts/{path}{of}"));
                paths.push(format!("{attempt}/provenance{of}"));
                paths.extend(
                    artifact["sha256"].as_str().map(|digest| format!("/v1/provenance/files/{digest}")),
                );
            }
        }
    }
    let asked = paths.into_iter().map(|path| format!("{GET}{path}"));
    asked.chain(said.into_iter().map(|args| format!("--json {args}"))).collect()
}

/// Returns the paths of the audit log's newest page, and of its oldest, which is archived. The first one starts at a
/// cursor, because a cluster may add records when it starts.
async fn audit_pages(client: &Client) -> [String; 2] {
    let mut path = "/v1/audit?limit=1".to_owned();
    let mut pages = Vec::new();
    while let Some(next) = client.found(&path).await.expect("a page")["next"].as_str() {
        path = format!("/v1/audit?limit=500&cursor={next}");
        pages.push(path.clone());
    }
    [pages.swap_remove(0), path]
}

fn text(value: &Value) -> String {
    value.as_str().expect("a string").to_owned()
}
