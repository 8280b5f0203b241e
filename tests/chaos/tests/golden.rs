//! Opens the data that a released build stored, and checks that its cluster continues to work.

use std::time::Duration;

use chaos::client::Client;
use chaos::cluster::Cluster;
use chaos::golden::{self, Golden, Project, Seen, old_runs};
use chaos::node::Node;
use chaos::push::Webhook;
use chaos::stored::{blobs, until_copied};
use chaos::{migration, released, until};
use fixtures::MockForge;
use reqwest::Method;
use serde_json::{Value, json};

const FORGE_TOKEN: &str = "t0ken-of-statuses";

#[tokio::test(flavor = "multi_thread")]
async fn data_of_the_first_release_opens_unchanged_and_its_cluster_continues() {
    opens_and_continues(released::FIRST).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn data_of_the_second_release_opens_unchanged_and_its_cluster_continues() {
    opens_and_continues(released::SECOND).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn data_of_the_third_release_opens_unchanged_and_its_cluster_continues() {
    opens_and_continues(released::THIRD).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn data_of_the_fourth_release_opens_unchanged_and_its_cluster_continues() {
    opens_and_continues(released::FOURTH).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn data_of_the_fifth_release_opens_unchanged_and_its_cluster_continues() {
    opens_and_continues(released::FIFTH).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn data_of_the_sixth_release_opens_unchanged_and_its_cluster_continues() {
    opens_and_continues(released::SIXTH).await;
}

/// Compares every stored response of the API once. The tests `every_node_*` repeat that, which costs twice as much.
async fn opens_and_continues(commit: &str) {
    let (dir, stored) = golden::unpacked(&golden::of(commit));
    let project = Project::kept(dir.path());
    let expected = migration::migrated(&stored.seen);

    let mut cluster = golden::open(dir, stored.at, &stored.token).await;
    cluster.agreed_on(released::CURRENT).await;
    golden::assert_shows(&cluster.nodes[0], &only(&expected, is_of_api), stored.at).await;
    for node in &cluster.nodes[1..] {
        golden::assert_shows(node, &only(&expected, is_overview), stored.at).await;
    }

    // Archiving and the command line work on what has been read, so one release is enough for them.
    if commit == released::SIXTH {
        move_runs_out_of_memory(&mut cluster).await;
        golden::assert_shows(&cluster.nodes[0], &expected, stored.at).await;
    }
    assert_eq!(migration::recorded(&cluster.nodes[0]).await, migration::behind(&stored.seen));

    its_settings_apply(&cluster).await;
    golden::go_on(&mut cluster, stored.at + golden::SCHEDULE_AFTER).await;
    goes_on(&cluster, &project).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_of_the_first_release_shows_everything() {
    every_node_shows_everything(released::FIRST).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_of_the_second_release_shows_everything() {
    every_node_shows_everything(released::SECOND).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_of_the_third_release_shows_everything() {
    every_node_shows_everything(released::THIRD).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_of_the_fourth_release_shows_everything() {
    every_node_shows_everything(released::FOURTH).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_of_the_fifth_release_shows_everything() {
    every_node_shows_everything(released::FIFTH).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_of_the_sixth_release_shows_everything() {
    every_node_shows_everything(released::SIXTH).await;
}

async fn every_node_shows_everything(commit: &str) {
    let (dir, stored) = golden::unpacked(&golden::of(commit));
    let expected = migration::migrated(&stored.seen);

    let mut cluster = golden::open(dir, stored.at, &stored.token).await;
    cluster.agreed_on(released::CURRENT).await;
    shows_the_same(&cluster, &expected, stored.at).await;

    move_runs_out_of_memory(&mut cluster).await;
    shows_the_same(&cluster, &expected, stored.at).await;
    assert_eq!(migration::recorded(&cluster.nodes[0]).await, migration::behind(&stored.seen));
}

#[tokio::test(flavor = "multi_thread")]
async fn output_of_the_first_release_gets_copies_and_survives_the_loss_of_its_node() {
    let (dir, stored) = golden::unpacked(&golden::of(released::FIRST));
    let files = [1, 2, 3].map(|number| blobs(&dir.path().join(format!("node-{number}/data"))));
    let victim = (0..3).max_by_key(|node| files[*node].len()).unwrap();
    let mut cluster = golden::open(dir, stored.at, &stored.token).await;
    until_copied(&cluster).await;
    cluster.destroy(victim);
    let mut before = stored.seen;
    before.retain(|request, _| request.ends_with("/log") || request.contains("/artifacts"));
    for node in cluster.running() {
        golden::assert_shows(node, &before, stored.at).await;
    }
    // This includes the caches, which the API does not serve.
    let left: Vec<_> = cluster.running().flat_map(|node| blobs(&node.data())).collect();
    assert!(!files[victim].is_empty());
    for file in &files[victim] {
        assert!(left.iter().any(|copy| copy.digest == file.digest && copy.is_intact()), "{file:?} is lost");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn absent_peer_of_the_first_release_holds_all_work_until_it_is_removed() {
    let cluster = absent_member_holds_all_work(released::FIRST).await;
    let absent = cluster.nodes.len() - 1;

    cluster.until_lost(absent).await;
    drop(cluster.nodes[0].cli(&["cluster", "remove", &cluster.nodes[absent].name]).expect_success());
    until_work_is_taken(&cluster.nodes[0]).await;
}

/// The worker has joined with a reusable token, so the cluster removes it when its lease ends.
#[tokio::test(flavor = "multi_thread")]
async fn absent_worker_of_the_third_release_holds_all_work_until_it_is_removed() {
    let cluster = absent_member_holds_all_work(released::THIRD).await;
    let absent = &cluster.nodes.last().unwrap().name;

    until_work_is_taken(&cluster.nodes[0]).await;
    let answer = cluster.nodes[0].request(Method::GET, &format!("/v1/nodes/{absent}")).send().await.unwrap();
    assert_eq!(answer.status(), 404);
}

/// Skips to this release with all nodes but the last.
async fn absent_member_holds_all_work(commit: &str) -> Cluster {
    let (dir, stored) = golden::unpacked(&golden::of(commit));
    let mut cluster = golden::stopped(dir, stored.at, &stored.token).await;
    let absent = cluster.nodes.last().unwrap().name.clone();
    for number in 0..cluster.nodes.len() - 1 {
        cluster.start_node(number);
    }
    let node = &cluster.nodes[0];
    let waits = format!("it waits for {absent}");

    until_readiness(node, 503, &waits).await;
    drop(node.health_with(&waits).await);
    let webhook = Webhook::push(&"a".repeat(40), "held").post(node).await.unwrap();
    assert_eq!(webhook.status(), 503);
    assert!(webhook.text().await.unwrap().contains(&waits));
    let backup = node.request(Method::GET, "/v1/cluster/backup").send().await.unwrap();
    assert_eq!(backup.status(), 200);
    assert!(!backup.bytes().await.unwrap().is_empty());
    cluster
}

async fn until_work_is_taken(node: &Node) {
    until_readiness(node, 200, "true").await;
    node.submit(&json!({ "script": "true" })).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn peer_of_the_third_release_is_recovered_alone_and_takes_work() {
    let (dir, stored) = golden::unpacked(&golden::of(released::THIRD));
    let mut cluster = golden::stopped(dir, stored.at, &stored.token).await;
    let config = cluster.nodes[0].config_file();
    let recover = ["cluster", "recover", "--yes", "--config", config.to_str().unwrap()];
    drop(cluster.nodes[0].cli(&recover).expect_success());

    cluster.start_node(0);
    until_work_is_taken(&cluster.nodes[0]).await;
}

/// Release 0.1 had no backups.
#[tokio::test(flavor = "multi_thread")]
async fn backups_of_the_second_to_fifth_release_restore() {
    for commit in [released::SECOND, released::THIRD, released::FOURTH, released::FIFTH] {
        let (dir, stored) = golden::unpacked(&golden::of(commit));
        let mut cluster = golden::stopped(dir, stored.at, &stored.token).await;
        let restored = golden::restore_snapshot(&cluster, &stored);
        start_restored(&mut cluster, &restored).await;
        let node = &cluster.nodes[0];

        // The snapshot has the first of the two rounds.
        let mut behind = migration::behind(&stored.seen);
        behind.retain(|name| !name.contains("-2"));
        assert_eq!(migration::recorded(node).await, behind, "{commit}");

        let runs = Client::of(node).all("/v1/runs", "&outcome=succeeded").await.unwrap();
        golden::assert_shows(node, &output_of(&runs, &stored), stored.at).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_of_the_sixth_release_restores() {
    let (dir, stored) = golden::unpacked(&golden::of(released::SIXTH));
    let mut cluster = golden::stopped(dir, stored.at, &stored.token).await;
    let restored = golden::restore(&cluster, &cluster.dir.path().join(golden::BACKUP));
    start_restored(&mut cluster, &restored).await;
    let node = &cluster.nodes[0];

    assert_eq!(migration::recorded(node).await, migration::behind(&stored.seen));

    let mut settings = migration::migrated(&stored.seen);
    settings.retain(|request, _| request == "GET /v1/settings");
    golden::assert_shows(node, &settings, stored.at).await;

    let mut runs = stored.seen["GET /v1/runs?limit=500"].body["items"].as_array().unwrap().clone();
    runs.retain(|run| {
        run["finished_at"].as_u64().is_some_and(|end| end < stored.at) && run["name"] != "kept"
    });
    golden::assert_shows(node, &output_of(&runs, &stored), stored.at).await;
}

async fn start_restored(cluster: &mut Cluster, restored: &Value) {
    assert_eq!(restored["unopened_repositories"], json!([]));

    cluster.start_node(0);
    cluster.agreed_on(released::CURRENT).await;
    until_work_is_taken(&cluster.nodes[0]).await;
}

/// Returns the logs and artifacts that the release has shown of these runs.
fn output_of(runs: &[Value], stored: &Golden) -> Seen {
    let is_of_runs = |request: &str| runs.iter().any(|run| request.contains(run["id"].as_str().unwrap()));
    let is_output = |request: &str| request.ends_with("/log") || request.contains("/artifacts/");

    let mut output = stored.seen.clone();
    output.retain(|request, answer| answer.code == 200 && is_output(request) && is_of_runs(request));
    output
}

async fn until_readiness(node: &Node, status: u16, words: &str) {
    until(format!("/readyz answers {status} with {words:?}"), async || {
        let answer = node.request(Method::GET, "/readyz").send().await.ok()?;
        let found = answer.status();
        let text = answer.text().await.ok()?;
        fixtures::wait::saw(format_args!("{found} {text}"));
        (found == status && text.contains(words)).then_some(())
    })
    .await;
}

/// Compares everything that the released build showed with the first node, and the API responses also with
/// the others.
async fn shows_the_same(cluster: &Cluster, expected: &Seen, at: u64) {
    golden::assert_shows(&cluster.nodes[0], expected, at).await;

    for node in &cluster.nodes[1..] {
        golden::assert_shows(node, &only(expected, is_of_api), at).await;
    }
}

fn only(seen: &Seen, is_wanted: fn(&str) -> bool) -> Seen {
    let mut wanted = seen.clone();
    wanted.retain(|request, _| is_wanted(request));
    wanted
}

fn is_of_api(request: &str) -> bool {
    request.starts_with("GET ")
}

/// Returns whether a request is for a whole list, such as that of all runs or all settings.
fn is_overview(request: &str) -> bool {
    request.strip_prefix("GET /v1/").is_some_and(|rest| !rest.contains('/'))
}

/// Tries the exported settings on their own cluster and on a new one.
async fn its_settings_apply(cluster: &Cluster) {
    let try_on = async |cluster: &Cluster, settings: &Value| {
        change(cluster, Method::POST, "/v1/settings", json!({ "settings": settings, "dry_run": true })).await;
    };
    let export = Client::of(&cluster.nodes[0]).found("/v1/settings?secret_names=true").await.unwrap();
    let settings = &export["settings"];
    try_on(cluster, settings).await;
    try_on(&Cluster::start(1).await, settings).await;
}

/// Kills a node meanwhile, and deletes the index of the one that is asked most.
async fn move_runs_out_of_memory(cluster: &mut Cluster) {
    let before = old_runs(cluster).await.unwrap();
    for node in &mut cluster.nodes {
        node.stop();
        node.environment.push(("TROUPE_QUEUE__MEMORY_SECONDS", "1".into()));
    }
    cluster.start_all();
    until("runs leave memory", async || old_runs(cluster).await.filter(|count| *count > before)).await;
    let leader = cluster.leader().await;
    cluster.nodes[leader].kill();
    cluster.start_node(leader);
    cluster.settled().await;
    let index = cluster.nodes[0].data().join("index");
    until("the first node has an index", async || index.join("runs.db").exists().then_some(())).await;
    std::fs::remove_dir_all(index).unwrap();
    println!("{:?} runs have left memory", old_runs(cluster).await);
}

async fn change(cluster: &Cluster, method: Method, path: &str, body: Value) {
    let answer = cluster.nodes[0].request(method, path).json(&body).send().await.unwrap();
    let status = answer.status();
    assert!(status.is_success(), "{path}: {status} {}", answer.text().await.unwrap());
}

/// Gives the approvals that runs wait for and makes the git server and forge available. All unfinished runs
/// must then succeed.
async fn goes_on(cluster: &Cluster, project: &Project) {
    let forge = MockForge::with_token("gitlab", FORGE_TOKEN).unwrap();
    let api_url = forge.api_url();
    let statuses = json!({ "forge": "gitlab", "api_url": api_url, "token": FORGE_TOKEN });
    let open = Client::of(&cluster.nodes[0]).all("/v1/runs", "&outcome=open").await.unwrap();
    for (repo, statuses) in [("demo", statuses), ("away", Value::Null)] {
        let repository = json!({ "clone_url": project.git.url(), "token": golden::TOKEN, "statuses": statuses, "replace": true });
        change(cluster, Method::PUT, &format!("/v1/repos/{repo}"), repository).await;
    }
    for run in &open {
        let path = format!("/v1/runs/{}", run["id"].as_str().unwrap());
        if run["needs_approval"] == true {
            change(cluster, Method::POST, &format!("{path}/approve"), json!({})).await;
        }
        if run["paused_at"].is_u64() {
            change(cluster, Method::POST, &format!("{path}/resume"), json!({})).await;
        }
        if run["name"] == "deploy" {
            let job = format!("/v1/jobs/{}.0/approve", run["id"].as_str().unwrap());
            change(cluster, Method::POST, &job, json!({})).await;
        }
    }
    for run in &open {
        let ended = cluster.finished(0, run["id"].as_str().unwrap()).await;
        assert_eq!(ended["outcome"], "succeeded", "{ended:#}");
    }
    println!("{} unfinished runs have succeeded", open.len());
    the_schedule_comes(cluster).await;
    let told = tokio::task::spawn_blocking(move || {
        forge.wait(Duration::from_secs(60), |told, _| told.len() >= 10).unwrap()
    });
    println!("{} commit statuses were sent", told.await.unwrap().len());
}

/// Waits for a scheduled run. Its job reads a secret that was encrypted by the released build.
async fn the_schedule_comes(cluster: &Cluster) {
    let client = Client::of(&cluster.nodes[1]);
    let run = until("the schedule fires", async || {
        let runs = client.all("/v1/runs", "&repo=demo").await?;
        runs.into_iter().find(|run| run["name"] == "timed")
    })
    .await;
    let run = run["id"].as_str().unwrap();
    let ended = cluster.finished(1, run).await;
    assert_eq!(ended["outcome"], "succeeded", "{ended:#}");
    let log = client.bytes(&format!("/v1/attempts/{run}.0/1/log")).await.unwrap();
    assert!(String::from_utf8(log).unwrap().contains("the password has 11 characters and is ***"));
}
