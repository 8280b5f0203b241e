//! Kills the leader while clients make changes. A change and its audit record exist together or not at all, and
//! records that have moved into blobs are still listed.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use chaos::client::{Client, change};
use chaos::cluster::{Cluster, Plan};
use chaos::history::Answer;
use chaos::node::Node;
use chaos::until;
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};
use tokio::task::JoinSet;

/// `domain::limits::AUDIT_ARCHIVE_RECORDS`. The leader archives this many when the state has twice as many.
const ARCHIVE_RECORDS: usize = 5000;

#[derive(Clone, Copy)]
enum Work {
    /// Each request is sent once, so its outcome may stay unknown.
    CreateTokens,
    /// Each request is repeated with its idempotency key until it is acknowledged, and then once more.
    Submit,
    /// Each variable is removed again. The state must stay small, because a debug build checks all of it after
    /// every change.
    PutVariables,
}

/// What one client was told, oldest first.
#[derive(Default)]
struct Answers {
    /// The acknowledged runs.
    runs: Vec<String>,
    /// With the token's name.
    tokens: Vec<(String, Answer)>,
    /// With the action and the variable's name.
    variables: Vec<(&'static str, String, Answer)>,
}

/// What all clients share.
struct Load {
    http: reqwest::Client,
    urls: Vec<String>,
    token: String,
    /// The requests that may have changed something.
    sent: AtomicUsize,
    is_stopped: AtomicBool,
}

impl Load {
    fn request(&self, method: Method, node: usize, path: &str) -> RequestBuilder {
        let url = format!("{}{path}", self.urls[node % self.urls.len()]);
        self.http.request(method, url).bearer_auth(&self.token)
    }

    /// Tries the nodes in turn, until one may have made the change.
    async fn send_once(&self, mut node: usize, request: impl Fn(usize) -> RequestBuilder) -> Answer {
        loop {
            match change(request(node)).await {
                Answer::Refused(why) if why == "not reached" || why == "unavailable" => node += 1,
                Answer::Refused(why) => panic!("a change was refused: {why}"),
                answer => {
                    self.sent.fetch_add(1, Ordering::Relaxed);
                    return answer;
                }
            }
        }
    }

    async fn submit(&self, node: usize, key: &str) -> String {
        let job = json!({ "name": key, "script": "true", "labels": ["no-such-node"] });
        let request =
            |node| self.request(Method::POST, node, "/v1/runs").header("idempotency-key", key).json(&job);
        loop {
            if let Answer::Done(run) = self.send_once(node, request).await {
                return run;
            }
        }
    }

    async fn run_client(&self, client: usize, work: Work) -> Answers {
        let mut answers = Answers::default();
        for turn in (0..).take_while(|_| !self.is_stopped.load(Ordering::Relaxed)) {
            let name = format!("CHANGE_{client}_{turn}");
            let node = client + turn;
            match work {
                Work::CreateTokens => {
                    let body = json!({ "name": name, "right": "read" });
                    let create = |node| self.request(Method::POST, node, "/v1/tokens").json(&body);
                    answers.tokens.push((name, self.send_once(node, create).await));
                }
                Work::Submit => {
                    let run = self.submit(node, &name).await;
                    assert_eq!(self.submit(node + 1, &name).await, run);
                    answers.runs.push(run);
                }
                Work::PutVariables => {
                    let path = format!("/v1/repos/team*/variables/{name}");
                    let body = json!({ "value": "1" });
                    let put =
                        self.send_once(node, |node| self.request(Method::PUT, node, &path).json(&body)).await;
                    let exists = matches!(put, Answer::Done(_));
                    answers.variables.push(("variable.put", name.clone(), put));
                    if exists {
                        let removal =
                            self.send_once(node, |node| self.request(Method::DELETE, node, &path)).await;
                        answers.variables.push(("variable.remove", name, removal));
                    }
                }
            }
        }
        answers
    }
}

/// Clients that make changes without a pause, each through all nodes in turn.
struct Clients {
    load: Arc<Load>,
    tasks: JoinSet<Answers>,
}

impl Clients {
    /// The clients have an address of their own, so a record cannot pass with that of a forwarding node.
    fn start(cluster: &Cluster, kinds: &[Work]) -> Self {
        let http = reqwest::Client::builder().local_address(Some(cluster.network.other().into()));
        let load = Arc::new(Load {
            http: http.build().unwrap(),
            urls: cluster.nodes.iter().map(Node::url).collect(),
            token: cluster.nodes[0].token.clone(),
            sent: AtomicUsize::new(0),
            is_stopped: AtomicBool::new(false),
        });
        let mut tasks = JoinSet::new();
        for (client, &work) in kinds.iter().enumerate() {
            let load = Arc::clone(&load);
            tasks.spawn(async move { load.run_client(client, work).await });
        }
        Self { load, tasks }
    }

    /// Each client has one request under way, so most of these are acknowledged.
    async fn wait_for_more(&self, count: usize) {
        let sent = || self.load.sent.load(Ordering::Relaxed);
        let goal = sent() + count;
        until(format!("{count} more changes are sent"), async || (sent() >= goal).then_some(())).await;
    }

    /// Keeps the clients going until the cluster has this many archives. Nothing else here makes a blob.
    async fn wait_for_archives(&self, node: &Node, count: usize) {
        while node.get("/v1/storage").await["blobs"].as_u64().unwrap() < count as u64 {
            let sent = self.load.sent.load(Ordering::Relaxed);
            assert!(sent < (count + 3) * ARCHIVE_RECORDS, "archive {count} is missing");
            self.wait_for_more(100).await;
        }
    }

    async fn stop(self) -> Vec<Answers> {
        self.load.is_stopped.store(true, Ordering::Relaxed);
        self.tasks.join_all().await
    }
}

/// Reads the whole log, page by page.
async fn read_log(node: &Node) -> Vec<Value> {
    let client = Client::of(node);
    until(format!("{} lists the audit log", node.name), async || client.all("/v1/audit", "").await).await
}

/// Returns the number of each record of the clients with this action, by its run, token or variable. Fails if one
/// has two records, or if the log is out of order.
fn records_by_id<'a>(cluster: &Cluster, log: &'a [Value], action: &str) -> HashMap<&'a str, u64> {
    let number = |record: &Value| record["id"].as_u64().unwrap();
    assert!(log.is_sorted_by(|newer, older| number(newer) > number(older)), "the log is out of order");
    let mut found = HashMap::new();
    for record in log.iter().filter(|record| record["action"] == action) {
        assert_eq!(record["address"], cluster.network.other().to_string(), "{record}");
        assert_eq!(record["result"], "ok", "{record}");
        assert!(record["token"].is_string(), "{record}");
        let id = record["target"].as_str().unwrap().split(' ').next().unwrap();
        assert_eq!(found.insert(id, number(record)), None, "a second record: {record}");
    }
    found
}

/// Checks that the acknowledged runs are exactly those with a record, and that each client's are in its order.
fn check_submits(cluster: &Cluster, log: &[Value], answers: &[Answers]) {
    let mut records = records_by_id(cluster, log, "run.submit");
    for client in answers {
        let take =
            |run: &String| records.remove(run.as_str()).unwrap_or_else(|| panic!("{run} has no record"));
        assert!(Vec::from_iter(client.runs.iter().map(take)).is_sorted(), "records have changed places");
    }
    assert_eq!(records, HashMap::new(), "records of runs that nobody was told of");
}

/// Checks that a token has a record exactly if it exists, and that this agrees with what its client was told.
fn check_tokens(cluster: &Cluster, log: &[Value], tokens: &[Value], answers: &[Answers]) {
    let ours = tokens.iter().map(|token| (token["name"].as_str().unwrap(), token["id"].as_str().unwrap()));
    let ours = Vec::from_iter(ours.filter(|(name, _)| name.starts_with("CHANGE_")));
    let recorded: HashSet<&str> = records_by_id(cluster, log, "token.create").into_keys().collect();
    assert_eq!(recorded, ours.iter().map(|(_, id)| *id).collect());
    for (name, answer) in answers.iter().flat_map(|client| &client.tokens) {
        let count = ours.iter().filter(|(known, _)| known == name).count();
        if matches!(answer, Answer::Done(_)) {
            assert_eq!(count, 1, "{name} was acknowledged");
        } else {
            assert!(count <= 1, "{name} exists {count} times");
            println!("the outcome of {name} was unknown; it has {count} records");
        }
    }
}

/// Checks that each acknowledged change has a record, in its client's order, and that only changes with an unknown
/// outcome account for the other records.
fn check_variables(cluster: &Cluster, log: &[Value], answers: &[Answers]) {
    let actions = ["variable.put", "variable.remove"];
    let mut records = HashMap::from(actions.map(|action| (action, records_by_id(cluster, log, action))));
    for client in answers {
        let mut numbers = Vec::new();
        for (action, name, answer) in &client.variables {
            let number = records.get_mut(action).unwrap().remove(name.as_str());
            if matches!(answer, Answer::Done(_)) {
                numbers.push(number.unwrap_or_else(|| panic!("{action} {name} has no record")));
            }
        }
        assert!(numbers.is_sorted(), "records have changed places");
    }
    assert!(records.values().all(HashMap::is_empty), "records of changes that nobody sent: {records:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn change_has_one_record_when_the_leader_is_killed() {
    let mut cluster = Cluster::start_with(&Plan::fake(3)).await;
    let clients = Clients::start(&cluster, &[Work::CreateTokens, Work::Submit].repeat(6));
    clients.wait_for_more(100).await;
    let leader = cluster.leader().await;
    cluster.nodes[leader].kill();
    cluster.leader().await;
    clients.wait_for_more(100).await;
    let answers = clients.stop().await;

    cluster.start_node(leader);
    let log = read_log(&cluster.nodes[leader]).await;
    check_submits(&cluster, &log, &answers);
    let tokens = cluster.nodes[leader].get("/v1/tokens").await;
    check_tokens(&cluster, &log, tokens["items"].as_array().unwrap(), &answers);
    for node in &cluster.nodes {
        assert_eq!(read_log(node).await, log, "as {} lists it", node.name);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn archived_records_are_listed_after_their_leader_is_killed() {
    let mut cluster = Cluster::start_with(&Plan::fake(3).patient()).await;
    let clients = Clients::start(&cluster, &[Work::PutVariables; 48]);
    let leader = cluster.leader().await;
    let (survivor, _) = cluster.others(leader);
    clients.wait_for_archives(&cluster.nodes[survivor], 1).await;
    cluster.nodes[leader].kill();
    clients.wait_for_archives(&cluster.nodes[survivor], 2).await;
    let answers = clients.stop().await;

    let log = read_log(&cluster.nodes[survivor]).await;
    assert!(log.len() >= 3 * ARCHIVE_RECORDS, "two archives, but only {} records", log.len());
    check_variables(&cluster, &log, &answers);
    // This node was down when the second archive was made, so it has to fetch it.
    cluster.start_node(leader);
    for node in &cluster.nodes {
        assert!(read_log(node).await == log, "{} lists other records", node.name);
    }
}
