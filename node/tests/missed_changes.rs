//! Changes that no webhook brings are found by comparing refs, and are built once.

use cluster_state::VerdictGap;
use fixtures::mock_forge::PullRequest;
use fixtures::{GitServer, git, wait};
use serde_json::{Value, json};

use crate::cli_support::troupe;
use crate::github_support::{BOT, OnGitHub};
use crate::project_support::assert_has;
use crate::support::Alone;
use crate::teams_support::{Connected, ended};

const WORKFLOW: &str = "on: [push, pull_request]
jobs: { test: { runs-on: linux, steps: [run: 'echo \"$GITHUB_EVENT_NAME of $GITHUB_REF by $GITHUB_ACTOR.\"'] } }";

/// Waits until the cluster has recorded that a ref has this commit.
pub async fn until_seen(node: &Alone, git_ref: &str, commit: &str) {
    node.until_state(&format!("{git_ref} is seen at {commit}"), |state| {
        state.repos.iter().any(|(repo, _)| state.head_of(*repo, git_ref) == Some(commit))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn plain_repository_is_polled_for_branches_and_tags() {
    let node = Connected::node(240).await;
    let server = GitServer::start(WORKFLOW).unwrap();
    let first = server.commit("README", "").unwrap();
    let run =
        async |words: &str| troupe(&[&node.url("")], &node.token, &Vec::from_iter(words.split(' '))).await;
    assert_has(&run(&format!("repo add demo {} --poll 1s", server.url())).await.stderr, &["5"]);
    let added = run(&format!("repo add demo {} --poll 5s", server.url())).await;
    assert_eq!(added.code, 0, "{}", added.stderr);
    until_seen(&node, "refs/heads/main", &first).await;

    let second = server.commit("change", "").unwrap();
    let (built, log) = ended(&node, 1).await;
    assert_eq!(built["commit"], second, "what was there before is not built");
    assert_has(&log, &["push of refs/heads/main"]);
    git(
        &server.repo(),
        &["-c", "user.name=t", "-c", "user.email=t@example.com", "tag", "-a", "-m", "One", "v1", &first],
    )
    .unwrap();
    let (built, log) = ended(&node, 2).await;
    assert_eq!(built["commit"], first);
    assert_has(&log, &["push of refs/tags/v1"]);
    assert_eq!(node.store().state().runs.len(), 2);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn push_and_pull_request_that_github_never_announced_are_built_once() {
    let world = OnGitHub::connect(WORKFLOW).await;
    world.enable().await;
    let (announced, _) = world.push("ada");
    world.ended(1).await;
    let commit = world.git.commit("change", "").unwrap();
    for name in ["refs/heads/topic", "refs/heads/of-job", "refs/pull/7/head"] {
        git(&world.git.repo(), &["update-ref", name, &commit]).unwrap();
    }
    world.forge.push_silently(world.id, "topic", &commit, "bob").unwrap();
    world.forge.push_silently(world.id, "of-job", &commit, BOT).unwrap();
    let request = PullRequest {
        number: 7,
        author: "bob".to_owned(),
        branch: "topic".to_owned(),
        commit: commit.clone(),
        fork_owner: None,
    };
    let mut opened = world.forge.put_pull_request(world.id, &request).unwrap();
    world.restart_watcher().await;
    assert_has(
        &(world.ended(2).await.1 + &world.ended(3).await.1),
        &["push of refs/heads/topic by bob.", "pull_request of refs/pull/7/"],
    );
    until_seen(&world.node, "refs/heads/main", &announced).await;

    // The webhooks come after all.
    opened["action"] = "opened".into();
    world.forge.send_webhook(world.id, "pull_request", opened, "bob").unwrap();
    world.forge.change_repo(world.id, |repo| drop(repo.branches.remove("topic"))).unwrap();
    world.forge.push(world.id, "topic", &commit, "bob").unwrap();
    assert_eq!(world.count_runs().await, 3);
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn branch_of_a_job_starts_nothing_although_the_forge_names_its_pusher_late() {
    let world = OnGitHub::connect(WORKFLOW).await;
    world.enable().await;
    let commit = world.git.commit("change", "").unwrap();
    git(&world.git.repo(), &["update-ref", "refs/heads/of-job", &commit]).unwrap();
    world.forge.set_head(world.id, "of-job", &commit).unwrap();
    world.restart_watcher().await;
    let is_asked = || world.forge.calls().iter().any(|call| call.target.contains("/activity"));
    wait::until("the forge is asked who has pushed", async || is_asked().then_some(())).await;

    world.forge.push_silently(world.id, "of-job", &commit, BOT).unwrap();
    until_seen(&world.node, "refs/heads/of-job", &commit).await;
    assert_eq!(world.count_runs().await, 0);
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn gitlab_whose_webhook_is_disabled_is_asked_and_gives_jobs_tokens() {
    let world = Connected::to_gitlab(&["acme"], 240).await;
    let workflow = r#"on: push
jobs:
  test:
    runs-on: linux
    steps:
      - run: |
          curl --silent --fail-with-body --header "Authorization: Bearer ${{ github.token }}" "$GITHUB_API_URL/user"
          echo "by $GITHUB_ACTOR.""#;
    let (id, sources) = world.add_repo("acme/app", workflow);
    assert!(world.node.put("/v1/connections/forge/repos/acme/app", Value::Null).await.0.is_success());
    world.forge.push_silently(id, "main", &sources.commit("change", "").unwrap(), "ada").unwrap();
    assert_has(&ended(&world.node, 1).await.1, &[&format!("project_{id}_bot_"), "by ada."]);
    let request = &world.forge.token_requests()[0];
    assert_eq!(
        (&request["scopes"], &request["access_level"]),
        (&json!(["read_api", "read_repository"]), &json!(20))
    );
    assert_ne!(world.forge.wait_for_revoked_tokens(1).unwrap(), std::slice::from_ref(&world.token));
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_base_without_a_webhook_is_found_once() {
    let workflow = "on: { pull_request: { branches: [main] } }
jobs: { test: { runs-on: linux, steps: [run: exit 1] } }";
    let world = OnGitHub::connect(workflow).await;
    world.enable().await;
    let commit = world.git.commit("change", "").unwrap();
    git(&world.git.repo(), &["update-ref", "refs/heads/stack", &format!("{commit}^")]).unwrap();
    git(&world.git.repo(), &["update-ref", "refs/pull/7/head", &commit]).unwrap();
    let request = PullRequest {
        number: 7,
        author: "bob".to_owned(),
        branch: "topic".to_owned(),
        commit: commit.clone(),
        fork_owner: None,
    };
    // The forge lists main as the base, but its only webhook names another branch.
    let mut opened = world.forge.put_pull_request(world.id, &request).unwrap();
    opened["action"] = "opened".into();
    opened["pull_request"]["base"]["ref"] = "stack".into();
    world.forge.send_webhook(world.id, "pull_request", opened, "bob").unwrap();
    assert_eq!(world.count_runs().await, 0);

    world.restart_watcher().await;
    let repo = *world.node.store().state().repos.first().unwrap().0;
    world
        .node
        .until_state("the new base is found", |state| {
            state.verdict(repo, &commit).gaps == [VerdictGap::NewBase]
        })
        .await;
    let state = world.node.store().state();
    assert!(state.expansion_with_old_base(repo, "refs/pull/7/head", &commit, "refs/heads/main").is_none());
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pull_request_that_is_found_before_its_branch_gets_its_pusher() {
    let world = OnGitHub::connect(&WORKFLOW.replace("[push, pull_request]", "pull_request")).await;
    world.enable().await;
    let move_pull_request = |file| {
        let commit = world.git.commit(file, "").unwrap();
        for name in ["refs/heads/topic", "refs/pull/7/head"] {
            git(&world.git.repo(), &["update-ref", name, &commit]).unwrap();
        }
        let request = PullRequest {
            number: 7,
            author: "ada".to_owned(),
            branch: "topic".to_owned(),
            commit,
            fork_owner: None,
        };
        world.forge.put_pull_request(world.id, &request).unwrap();
        request.commit
    };
    move_pull_request("first");
    world.restart_watcher().await;
    world.ended(1).await;

    let questions = || world.forge.calls().iter().filter(|call| call.target.contains("/activity")).count();
    let before = questions();
    let commit = move_pull_request("second");
    world.restart_watcher().await;
    wait::until("the forge is asked who has pushed", async || (questions() > before).then_some(())).await;
    world.forge.push_silently(world.id, "topic", &commit, "bob").unwrap();
    assert_eq!(world.ended(2).await.0["sender"], "bob");
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pull_request_of_a_jobs_token_gets_runs_that_wait() {
    let world = OnGitHub::connect(WORKFLOW).await;
    world.enable().await;
    let commit = world.git.commit("NOTE", "by a job").unwrap();
    fixtures::git(&world.git.repo(), &["update-ref", "refs/pull/7/head", &commit]).unwrap();
    let request = PullRequest {
        number: 7,
        author: BOT.to_owned(),
        branch: "bump".to_owned(),
        commit: commit.clone(),
        fork_owner: None,
    };
    let mut opened = world.forge.put_pull_request(world.id, &request).unwrap();
    opened["action"] = "opened".into();
    world.forge.send_webhook(world.id, "pull_request", opened, BOT).unwrap();

    world.node.until_state("the run waits", |state| state.unapproved.len() == 1).await;
    assert_has(&world.troupe("run show acme/app#1").await.text(), &["a job's token has opened"]);
    assert_eq!(world.troupe("run approve acme/app#1").await.code, 0);
    world.ended(1).await;
    let is_green =
        |check: &fixtures::mock_forge::CheckRun| check.name == "troupe" && check.conclusion == "success";
    world.forge.wait_for_check_run(is_green).unwrap();
    world.node.stop().await;
}
