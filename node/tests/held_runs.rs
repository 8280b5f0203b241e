//! The runs that GitHub would not start by itself.

use serde_json::{Value, json};

use crate::project_support::assert_has;
use crate::setup_support::MAIN;
use crate::trust_support::Team;

const JOBS: &str = "jobs: { test: { runs-on: linux, steps: [run: 'true'] } }";

/// Sends a webhook, and returns its only run.
async fn start(team: &Team, event: &str, body: &Value) -> Value {
    let runs = team.send(event, body).await;
    assert_eq!(runs.len(), 1);
    team.node.get(&format!("/v1/runs/{}", runs[0])).await.1
}

fn propose(team: &Team, number: u32) {
    let commit = team.commit_at(&format!("refs/pull/{number}/head"), &number.to_string());
    team.in_git(&["update-ref", "refs/heads/topic", &commit]);
}

async fn push(team: &Team, sender: Value) -> Value {
    team.git.commit("NOTE", &team.in_git(&["rev-parse", "HEAD"])).unwrap();
    let mut body = team.push_of(MAIN, "");
    body["sender"] = sender;
    start(team, "push", &body).await
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_of_listed_senders_wait() {
    let team = Team::start(&format!("on: push\n{JOBS}"), |_| {}).await;
    let held = push(&team, json!({ "login": "Copilot" })).await;
    assert_has(
        &held["jobs"][0]["reason"].to_string(),
        &["holds the runs of this sender", "troupe run approve"],
    );
    let id = held["id"].as_str().unwrap();
    team.set(&format!("run approve {id}")).await;
    assert_eq!(team.node.finished(id).await["outcome"], "succeeded");

    let of_app = json!({ "login": "Codex", "html_url": "https://forge.example/apps/openai-code-agent" });
    assert_eq!(push(&team, of_app).await["needs_approval"], true);
    assert_eq!(push(&team, json!({ "login": "robot" })).await["needs_approval"], false);

    team.set("repo add team/demo --held-sender Robot").await;
    assert_eq!(push(&team, json!({ "login": "robot" })).await["needs_approval"], true);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn label_does_not_start_the_commit_of_a_listed_sender() {
    let team =
        Team::start(&format!("on: {{ pull_request: {{ types: [opened, labeled] }} }}\n{JOBS}"), |_| {}).await;
    propose(&team, 7);
    for (action, sender) in [("opened", "Copilot"), ("labeled", "ann")] {
        let mut body = team.pull_request(7, "team/demo");
        body["action"] = action.into();
        body["sender"]["login"] = sender.into();
        assert_eq!(start(&team, "pull_request", &body).await["needs_approval"], true, "{action}");
    }
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pull_request_target_waits_only_in_a_public_repository() {
    let team = Team::start(&format!("on: pull_request_target\n{JOBS}"), |_| {}).await;
    for (number, is_private) in [(7, true), (8, false)] {
        propose(&team, number);
        let mut body = team.pull_request(number, "team/demo");
        body["repository"] = json!({ "private": is_private });
        assert_eq!(start(&team, "pull_request", &body).await["needs_approval"], !is_private);
    }
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_of_a_held_run_waits_unless_that_was_approved() {
    let team = Team::start(&format!("name: CI\non: push\n{JOBS}"), |_| {}).await;
    let follower = format!("on: {{ workflow_run: {{ workflows: [CI], types: [completed] }} }}\n{JOBS}");
    team.git.commit(".github/workflows/follow.yml", &follower).unwrap();

    for (verb, number, waits) in [("cancel", 2, true), ("approve", 4, false)] {
        let held = push(&team, json!({ "login": "Copilot" })).await;
        team.set(&format!("run {verb} {}", held["id"].as_str().unwrap())).await;
        assert_eq!(
            team.node.run_until(|run| run["number"] == number).await["needs_approval"],
            waits,
            "{verb}"
        );
    }
    team.node.stop().await;
}
