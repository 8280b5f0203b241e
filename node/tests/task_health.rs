//! Background tasks that fail on a real peer or worker are named by health until they are mended.

use std::fs;
use std::path::PathBuf;

use common::tasks::Task;
use fixtures::GitServer;
use node::server::RunningNode as _;
use serde_json::{Value, json};

use crate::cli_support::troupe;
use crate::project_support::assert_has;
use crate::support::{Alone, SECRET};

const WORKFLOW: &str = "on: push\njobs: { test: { runs-on: linux, steps: [run: 'true'] } }";

fn problem<'a>(health: &'a Value, task: &str) -> Option<&'a str> {
    let mut problems =
        health["findings"].as_array()?.iter().filter_map(|finding| finding["problem"].as_str());
    problems.find(|problem| problem.contains(&format!("(task {task},")))
}

/// Tasks are not in the replicated state, so this cannot wait for a change of that.
async fn until_health(node: &Alone, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
    fixtures::wait::until(what, async || Some(node.get("/v1/health").await.1).filter(&holds)).await
}

async fn until_named(node: &Alone, task: &str) -> String {
    let health = until_health(node, "health names the task", |it| problem(it, task).is_some()).await;
    problem(&health, task).unwrap().to_owned()
}

async fn until_mended(node: &Alone, task: &str) {
    until_health(node, "health no longer names the task", |it| problem(it, task).is_none()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_poll_is_named_until_its_repository_is_corrected_or_removed() {
    let node = Alone::start().await;
    let server = GitServer::start(WORKFLOW).unwrap();
    server.commit("README", "").unwrap();
    let wrong_url = format!("{}-missing", server.url());
    let put = async |name: &str, url: &str| {
        let body = json!({ "clone_url": url, "webhook_secret": SECRET, "poll_seconds": 5, "replace": true });
        let (status, answer) = node.put(&format!("/v1/repos/{name}"), body).await;
        assert!(status.is_success(), "{answer}");
    };
    put("broken", &wrong_url).await;
    assert_has(&until_named(&node, "polling").await, &["alone cannot poll a repository", "broken: "]);

    put("sound", &server.url()).await;
    let has_polled = |health: &Value| {
        let mut tasks = health["tasks"].as_array().into_iter().flatten();
        tasks.any(|task| task["name"] == "polling" && task["last_success_at"].is_u64())
    };
    until_health(&node, "the other repository was polled", has_polled).await;
    let listed = troupe(&[&node.url("")], &node.token, &["health", "--tasks"]).await;
    let words = Vec::from_iter(listed.text().split_whitespace()).join(" ");
    assert_has(&words, &["alone polling failing", "alone disk_space ok"]);

    put("broken", &server.url()).await;
    until_mended(&node, "polling").await;
    put("abandoned", &wrong_url).await;
    assert_has(&until_named(&node, "polling").await, &["abandoned: "]);
    assert!(node.delete("/v1/repos/abandoned").await.0.is_success());
    until_mended(&node, "polling").await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_key_file_is_named_until_it_is_put_back() {
    let mut file = PathBuf::new();
    let node = Alone::with(|config| file.clone_from(&config.secrets.key_file)).await;
    let keys = fs::read(&file).unwrap();
    fs::write(&file, "no key").unwrap();
    node.reload_files();
    assert_has(&until_named(&node, "key_reload").await, &["alone cannot reload the keys for secrets"]);
    fs::write(&file, keys).unwrap();
    node.reload_files();
    until_mended(&node, "key_reload").await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failing_task_of_a_worker_is_named_by_its_peer() {
    let node = Alone::with_worker(|config| config.node.slots = 0).await;
    let mut data = PathBuf::new();
    let worker = Box::pin(node.add_worker("far", |config| {
        config.node.slots = 1;
        data.clone_from(&config.node.data_dir);
    }))
    .await;
    fs::remove_file(data.join("request.pem")).unwrap();
    worker.reload_files();
    assert_has(&until_named(&node, "certificate_renewal").await, &["far cannot renew", "No such file"]);
    worker.stop().await;
    node.stop().await;
}

#[test]
fn manual_lists_every_task() {
    let page = include_str!("../../docs/operations/tasks.md");
    for task in Task::ALL {
        assert_has(page, &[&format!("`{}`", task.rules().name)]);
    }
}
