//! Webhooks and polls feed one history for each ref.

use fixtures::mock_forge::Role;
use fixtures::{GitServer, git};
use serde_json::{Value, json};

use crate::missed_changes::until_seen;
use crate::project_support::assert_has;
use crate::support::{Alone, SECRET};
use crate::teams_support::{Connected, call, ended};

const MAIN: &str = "refs/heads/main";
const JOBS: &str = "jobs: { test: { runs-on: linux, steps: [run: 'true'] } }";
const OFTEN: u32 = 5;

async fn register(node: &Alone, server: &GitServer, poll_seconds: u32) {
    let body = json!({ "clone_url": server.url(), "webhook_secret": SECRET, "poll_seconds": poll_seconds });
    let (status, answer) = node.put("/v1/repos/demo", body).await;
    assert!(status.is_success(), "{answer}");
    let is_listed =
        |state: &cluster_state::ClusterState| state.repos.iter().all(|(id, _)| state.has_seen_all_refs(*id));
    node.until_state("the first list is complete", |state| poll_seconds == 0 || is_listed(state)).await;
}

/// Sends the webhook of Ada's push, and returns the answer.
async fn announce(node: &Alone, before: &str, after: &str) -> Value {
    let push = json!({ "ref": MAIN, "before": before, "after": after, "sender": { "login": "ada" } });
    let (status, answer) = node.event("push", after, &push).await;
    assert_eq!(status, 202, "{answer}");
    answer
}

fn commit_that_skips_ci(server: &GitServer) -> String {
    git(&server.repo(), &["commit", "--allow-empty", "-m", "[skip ci]"]).unwrap();
    server.head().unwrap()
}

async fn count_runs(node: &Alone) -> usize {
    node.until_state("all is expanded", |state| state.pending_deliveries.is_empty()).await;
    node.store().state().runs.len()
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_run_does_not_come_back_with_the_next_poll() {
    let node = Connected::node(240).await;
    let server = GitServer::start(&format!("on: {{ push: {{ branches: [main] }} }}\n{JOBS}")).unwrap();
    register(&node, &server, OFTEN).await;
    let first = server.head().unwrap();
    let second = server.commit("change", "").unwrap();
    announce(&node, &first, &second).await;
    let (run, _) = ended(&node, 1).await;
    node.until_runs_are_at_rest().await;
    let (status, answer) = node.delete(&format!("/v1/runs/{}", run["id"].as_str().unwrap())).await;
    assert!(status.is_success(), "{answer}");

    // A poll handles tags after branches.
    git(&server.repo(), &["update-ref", "refs/tags/mark", &second]).unwrap();
    until_seen(&node, "refs/tags/mark", &second).await;
    assert_eq!(count_runs(&node).await, 0);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn path_filter_sees_a_push_whose_webhook_is_lost() {
    let node = Connected::node(240).await;
    let server = GitServer::start(&format!("on: {{ push: {{ paths: ['src/**'] }} }}\n{JOBS}")).unwrap();
    register(&node, &server, 0).await;
    let first = server.head().unwrap();
    let asked = server.commit("NOTES", "one").unwrap();
    announce(&node, &first, &asked).await;
    assert_eq!(count_runs(&node).await, 0);

    let lost = server.commit("src/code", "bad").unwrap();
    let last = server.commit("NOTES", "two").unwrap();
    announce(&node, &lost, &last).await;
    let (run, _) = ended(&node, 1).await;
    assert_eq!(run["commit"], last);
    assert_has(&run.to_string(), &[&format!("path filters saw all changes since {asked}")]);

    let late = announce(&node, &asked, &lost).await;
    assert!(node.runs_of(&late["delivery"]).await.is_empty());
    let (_, shown) = node.get(&format!("/v1/deliveries/{}", late["delivery"].as_str().unwrap())).await;
    assert_has(&shown.to_string(), &[&format!("the forge sent it late: {last}")]);
    until_seen(&node, MAIN, &last).await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_tag_that_returns_is_not_built_and_many_new_ones_wait() {
    let node = Connected::node(240).await;
    let server = GitServer::start(&format!("on: push\n{JOBS}")).unwrap();
    let commit = server.head().unwrap();
    git(&server.repo(), &["update-ref", "refs/tags/v1", &commit]).unwrap();
    register(&node, &server, OFTEN).await;
    git(&server.repo(), &["tag", "-d", "v1"]).unwrap();
    node.until_state("the tag is gone", |state| {
        state.repos.iter().all(|(id, _)| state.head_of(*id, "refs/tags/v1").is_none())
    })
    .await;

    // One rename shows all tags to the same poll.
    let lines = Vec::from_iter((1..=5).map(|number| format!("{commit} refs/tags/v{number}\n")));
    std::fs::write(server.repo().join(".git/restored"), lines.concat()).unwrap();
    std::fs::rename(server.repo().join(".git/restored"), server.repo().join(".git/packed-refs")).unwrap();
    until_seen(&node, "refs/tags/v5", &commit).await;
    assert_eq!(count_runs(&node).await, 4);
    let state = node.store().state();
    assert_eq!(state.unapproved.len(), 4);
    let (id, ()) = state.unapproved.first().unwrap();
    assert_has(&node.get(&format!("/v1/runs/{id}")).await.1.to_string(), &["tags were pushed at once"]);
    assert!(node.post(&format!("/v1/runs/{id}/approve"), json!({})).await.0.is_success());
    assert_eq!(node.finished(&id.to_string()).await["outcome"], "succeeded");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_approves_a_polled_push_until_its_pusher_is_learned() {
    let world = Connected::to_gitlab(&["acme"], 240).await;
    let node = &world.node;
    let workflow =
        "on: push\njobs: { deploy: { runs-on: linux, environment: production, steps: [run: 'true'] } }";
    let server = GitServer::start(workflow).unwrap();
    register(node, &server, OFTEN).await;
    let ada = world.member("ada", "acme", Role::Write).await.token();
    let bob = world.member("bob", "acme", Role::Write).await.token();
    for words in [
        "connection add forge --forge-names true",
        "role add developer ada --repo demo",
        "role add developer bob --repo demo",
        "environment set demo production --approval --prevent-self-review",
    ] {
        let done =
            crate::cli_support::troupe(&[&node.url("")], &node.token, &Vec::from_iter(words.split(' ')))
                .await;
        assert_eq!(done.code, 0, "{words}: {}", done.stderr);
    }
    let first = server.head().unwrap();
    let second = server.commit("change", "").unwrap();
    node.until_state("the job waits", |state| !state.reviews.is_empty()).await;
    let job = *node.store().state().reviews.first().unwrap().0;
    let approve = format!("POST /v1/jobs/{job}/approve");
    assert_has(
        &call(node, &ada, &approve, Value::Null).await.1.to_string(),
        &["nobody knows who has pushed"],
    );

    assert_eq!(announce(node, &first, &second).await["duplicate"], true);
    assert_has(&call(node, &ada, &approve, Value::Null).await.1.to_string(), &["approving it yourself"]);
    let (status, answer) = call(node, &bob, &approve, Value::Null).await;
    assert!(status < 300, "{answer}");
    assert_eq!(ended(node, 1).await.0["sender"], "ada");
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pull_request_without_a_sender_gets_the_pusher_of_its_branch() {
    let node = Connected::node(240).await;
    let server = GitServer::start(&format!("on: pull_request\n{JOBS}")).unwrap();
    register(&node, &server, 3600).await;
    let base = server.head().unwrap();
    let commit = server.commit("change", "").unwrap();
    for (name, target) in [("refs/heads/stable", &base), ("refs/pull/7/head", &commit)] {
        git(&server.repo(), &["update-ref", name, target]).unwrap();
    }
    let repo = json!({ "id": 1, "full_name": "demo" });
    let request = json!({
        "number": 7,
        "head": { "ref": "main", "sha": commit, "repo": repo },
        "base": { "ref": "stable", "sha": base, "repo": repo },
    });
    let moved = json!({ "action": "synchronize", "number": 7, "pull_request": request, "repository": repo });
    assert_eq!(node.event("pull_request", "1", &moved).await.0, 202);
    assert_eq!(ended(&node, 1).await.0["sender"], "");
    announce(&node, &base, &commit).await;
    assert_eq!(ended(&node, 1).await.0["sender"], "ada");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn late_push_is_built_if_the_newer_one_has_started_nothing() {
    let node = Connected::node(240).await;
    let server = GitServer::start(&format!("on: push\n{JOBS}")).unwrap();
    register(&node, &server, 0).await;
    let first = server.head().unwrap();
    let late = server.commit("change", "").unwrap();
    let skipped = commit_that_skips_ci(&server);
    announce(&node, &late, &skipped).await;
    assert_eq!(count_runs(&node).await, 0);
    announce(&node, &first, &late).await;
    assert_eq!(ended(&node, 1).await.0["commit"], late);
    until_seen(&node, MAIN, &skipped).await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn path_filter_matches_if_git_has_lost_its_base() {
    let node = Connected::node(240).await;
    let server = GitServer::start(&format!("on: {{ push: {{ paths: ['src/**'] }} }}\n{JOBS}")).unwrap();
    register(&node, &server, 0).await;
    let lost = "1".repeat(40);
    let skipped = commit_that_skips_ci(&server);
    announce(&node, &lost, &skipped).await;
    let last = server.commit("NOTES", "one").unwrap();
    announce(&node, &skipped, &last).await;
    assert_has(&ended(&node, 1).await.0.to_string(), &[&format!("git no longer has {lost}")]);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn webhooks_end_a_pull_request_and_its_branch() {
    let node = Connected::node(240).await;
    let server = GitServer::start(&format!("on: workflow_dispatch\n{JOBS}")).unwrap();
    register(&node, &server, 0).await;
    let commit = server.head().unwrap();
    for name in ["refs/heads/topic", "refs/pull/7/head"] {
        git(&server.repo(), &["update-ref", name, &commit]).unwrap();
    }
    let zeros = "0".repeat(40);
    let repo = json!({ "id": 1, "full_name": "demo" });
    let side = |branch: &str| json!({ "ref": branch, "sha": commit, "repo": repo });
    let request = json!({ "number": 7, "head": side("topic"), "base": side("main") });
    let pull =
        |action: &str| json!({ "action": action, "number": 7, "pull_request": request, "repository": repo });
    let push =
        |before: &str, after: &str| json!({ "ref": "refs/heads/topic", "before": before, "after": after });
    let webhooks = [
        ("push", push(&zeros, &commit), 1),
        ("pull_request", pull("opened"), 2),
        ("pull_request", pull("closed"), 1),
        ("pull_request", pull("reopened"), 2),
        ("push", push(&commit, &zeros), 1),
    ];
    for (id, (event, body, live)) in webhooks.into_iter().enumerate() {
        let (status, answer) = node.event(event, &id.to_string(), &body).await;
        assert!(status.is_success(), "{answer}");
        let state = node.store().state();
        assert_eq!(state.live_heads(*state.repos.first().unwrap().0).count(), live, "{body}");
    }
    node.stop().await;
}
