//! Nodes with wrong wall clocks (row 48 of docs/internals/bad-input.md).

use chaos::cluster::{Cluster, NO_ACTIONS, Plan};
use chaos::node::Node;
use chaos::push::{Webhook, register, run_of};
use chaos::{now_millis, until};
use fixtures::GitServer;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

// No node has this label, so the run stays queued, which is enough for these tests.
const WORKFLOW: &str = "on: push
jobs:
  build:
    runs-on: no-such-node
    steps:
      - run: 'true'
";
const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
const YEAR_MS: i64 = 365 * DAY_MS;

fn plan(peers: usize) -> Plan {
    Plan { shim: true, more: NO_ACTIONS.to_owned(), ..Plan::fake(peers) }
}

fn set_clock(node: &Node, ahead_millis: i64) {
    node.shim.as_ref().expect("planned with a shim").clock_is_ahead(ahead_millis);
}

fn restart_with_clock(cluster: &mut Cluster, number: usize, ahead_millis: i64) {
    cluster.nodes[number].kill();
    set_clock(&cluster.nodes[number], ahead_millis);
    cluster.start_node(number);
}

async fn health_says(node: &Node, code: i32, words: &str) {
    until(format!("`troupe health` at {} says {words:?}", node.name), async || {
        let said = node.cli(&["health"]);
        (said.code == code && said.out.contains(words)).then_some(())
    })
    .await;
}

/// Runs a job on the node, and returns its run.
async fn build_on(cluster: &Cluster, number: usize) -> Value {
    let node = &cluster.nodes[number];
    let run = node.submit(&json!({ "script": "sleep 0.1", "labels": [node.name] })).await;
    cluster.finished(number, &run).await
}

/// Checks that a job on the node gets true times.
async fn tells_true_time(cluster: &Cluster, number: usize) {
    let before = now_millis();
    let run = build_on(cluster, number).await;
    let attempt =
        cluster.nodes[number].get(&format!("/v1/attempts/{}.0/1", run["id"].as_str().unwrap())).await;
    let step = &attempt["steps"][0];
    let times = [&run["created_at"], &step["started_at"], &step["finished_at"], &run["finished_at"]];
    // A node that corrects its clock knows the time only as well as it has measured it.
    let true_times = before - 2000..now_millis() + 2000;
    assert!(
        times.iter().all(|time| true_times.contains(&time.as_u64().unwrap())),
        "{true_times:?}: {run} {attempt}"
    );
    assert!(run["created_at"].as_u64() < run["finished_at"].as_u64(), "time stands still: {run}");
}

/// What a wrong clock must not take away.
struct Belongings {
    run: String,
    token: String,
}

impl Belongings {
    async fn create(cluster: &Cluster) -> Self {
        let run = build_on(cluster, 0).await["id"].as_str().unwrap().to_owned();
        let made = cluster.nodes[0].cli(&[
            "token",
            "create",
            "script",
            "--right",
            "read",
            "--expires-in",
            "30d",
            "--json",
        ]);
        let made: Value = serde_json::from_str(&made.expect_success()).unwrap();
        Self { run, token: made["token"].as_str().unwrap().to_owned() }
    }

    async fn are_kept(&self, node: &Node) {
        // Creating a token removes the expired ones, and a join token is refused if the time is wrong.
        for right in ["read", "worker"] {
            until("a token is created", async || {
                (node.cli(&["token", "create", "next", "--right", right]).code == 0).then_some(())
            })
            .await;
        }
        let request = reqwest::Client::new().get(format!("{}/v1/runs/{}", node.url(), self.run));
        assert_eq!(request.bearer_auth(&self.token).send().await.unwrap().status(), StatusCode::OK);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn peer_that_is_a_year_ahead_is_named_and_leads_by_the_others_time() {
    let mut cluster = Cluster::start_with(&plan(3)).await;
    let git = GitServer::start(WORKFLOW).unwrap();
    register(&cluster, &git).await;
    let belongings = Belongings::create(&cluster).await;
    restart_with_clock(&mut cluster, 2, YEAR_MS + HOUR_MS / 2);
    health_says(&cluster.nodes[0], 1, "the clock of node-3 is 365d00h ahead of the cluster's time").await;
    cluster.let_lead(2).await;
    tells_true_time(&cluster, 2).await;
    belongings.are_kept(&cluster.nodes[2]).await;

    println!("its jump as the leader changes nothing either, also with one voter down");
    cluster.nodes[0].kill();
    set_clock(&cluster.nodes[2], -YEAR_MS);
    tells_true_time(&cluster, 2).await;
    let delivery = Webhook::push(&git.head().unwrap(), "d-1").accepted(&cluster.nodes[2]).await;
    run_of(&cluster.nodes[2], &delivery).await;

    cluster.start_node(0);
    set_clock(&cluster.nodes[2], 0);
    health_says(&cluster.nodes[0], 0, "The cluster is well").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn jump_of_the_only_peer_deletes_nothing_and_its_correction_ends_it() {
    let mut cluster = Cluster::start_with(&plan(1)).await;
    let belongings = Belongings::create(&cluster).await;
    // A new leader looks for old runs at once.
    restart_with_clock(&mut cluster, 0, YEAR_MS);
    health_says(&cluster.nodes[0], 1, "the cluster's time skipped 365d00h").await;
    build_on(&cluster, 0).await;
    belongings.are_kept(&cluster.nodes[0]).await;
    set_clock(&cluster.nodes[0], 0);
    health_says(&cluster.nodes[0], 0, "the cluster's time was set back by").await;
    belongings.are_kept(&cluster.nodes[0]).await;
    tells_true_time(&cluster, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_that_is_hours_behind_is_named_and_works() {
    let mut cluster = Cluster::start_with(&Plan { workers: 1, ..plan(1) }).await;
    restart_with_clock(&mut cluster, 1, -3 * HOUR_MS - 30_000);
    health_says(&cluster.nodes[0], 1, "the clock of node-2 is 3h00m behind the cluster's time").await;
    tells_true_time(&cluster, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn certificate_that_was_renewed_by_a_wrong_clock_works_after_the_correction() {
    let mut cluster =
        Cluster::start_with(&Plan { signs: true, cluster: ", manages_keys = true".to_owned(), ..plan(1) })
            .await;
    let certificate = cluster.nodes[0].dir.join("pki/node-1.pem");
    let before = std::fs::read(&certificate).unwrap();
    restart_with_clock(&mut cluster, 0, 830 * DAY_MS);
    health_says(&cluster.nodes[0], 1, "the cluster's time skipped").await;
    assert_ne!(std::fs::read(&certificate).unwrap(), before);
    restart_with_clock(&mut cluster, 0, 0);
    health_says(&cluster.nodes[0], 0, "the cluster's time was set back by").await;
}

/// A node restarts with its clock an hour ahead and adopts a job with a time limit of one minute. The job
/// must not time out.
#[tokio::test(flavor = "multi_thread")]
async fn adopted_job_does_not_time_out_because_of_a_wrong_clock() {
    let mut cluster = Cluster::start_with(&Plan { shim: true, ..Plan::docker(1) }).await;
    let body = json!({ "script": "echo begun; sleep 12; echo done", "timeout_seconds": 60 });
    let answer = cluster.nodes[0].request(Method::POST, "/v1/runs").json(&body).send().await.unwrap();
    assert_eq!(answer.status(), StatusCode::CREATED);
    let run = answer.json::<serde_json::Value>().await.unwrap()["id"].as_str().unwrap().to_owned();
    let log = format!("/v1/attempts/{run}.0/1/log");
    until("the job has begun", async || {
        let answer = cluster.nodes[0].request(Method::GET, &log).send().await.ok()?;
        answer.text().await.ok()?.contains("begun").then_some(())
    })
    .await;
    restart_with_clock(&mut cluster, 0, HOUR_MS);
    let seen = cluster.finished(0, &run).await;
    assert_eq!(seen["outcome"], "succeeded", "{}", seen["jobs"][0]["reason"]);
}

/// Of the times that a jump skips, only the last one fires. After the correction, the schedule goes on.
#[tokio::test(flavor = "multi_thread")]
async fn schedule_fires_once_for_a_jump_and_goes_on_after_its_correction() {
    let cluster = Cluster::start_with(&plan(1)).await;
    let git =
        GitServer::start(&WORKFLOW.replace("on: push", "on: {push: , schedule: [{cron: '* * * * *'}]}"))
            .unwrap();
    register(&cluster, &git).await;
    let node = &cluster.nodes[0];
    let delivery = Webhook::push(&git.head().unwrap(), "d-1").accepted(node).await;
    run_of(node, &delivery).await;
    // Waits for a scheduled run that was created so far ahead, and returns the minutes in which all were created.
    let until_scheduled = async |ahead: std::ops::Range<i64>| {
        let now = now_millis().cast_signed();
        until("a scheduled run is created", async || {
            let page = node.try_get("/v1/runs?limit=500&repo=demo").await?;
            let runs = page["items"].as_array()?.iter().filter(|run| run["event"] == "schedule");
            let times = Vec::from_iter(runs.filter_map(|run| run["created_at"].as_i64()));
            times.iter().any(|time| ahead.contains(&(time - now))).then_some(times)
        })
        .await
    };
    set_clock(node, HOUR_MS);
    let times = until_scheduled(HOUR_MS / 2..2 * HOUR_MS).await;
    assert!(times.len() <= 3, "runs were created for skipped minutes: {times:?}");
    set_clock(node, 0);
    health_says(node, 0, "the cluster's time was set back by").await;
    // Saves waiting for the next minute.
    set_clock(node, 120_000);
    until_scheduled(60_000..HOUR_MS / 2).await;
}
