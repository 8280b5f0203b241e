//! What a forge is told about the cause of a failure.

use fixtures::mock_forge::PullRequest;
use fixtures::wait;

use crate::github_support::OnGitHub;
use crate::project_support::assert_has;

const WORKFLOW: &str = "on: [push, pull_request, issue_comment]
jobs:
  build:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: sh build.sh
      - { run: sh deploy.sh, env: { KEY: '${{ secrets.KEY }}' } }";
const FAILS: &str = r#"echo "sum.c:1:25: error: missing_total undeclared hunter22"; echo '```'; echo '/close @everyone'; exit 1"#;

/// Opens pull request 1, or pushes to it. Returns the commit.
fn propose(world: &OnGitHub, action: &str, script: &str) -> String {
    std::fs::write(world.git.repo().join("deploy.sh"), "true").unwrap();
    let commit = world.git.commit("build.sh", script).unwrap();
    fixtures::git(&world.git.repo(), &["update-ref", "refs/pull/1/head", &commit]).unwrap();
    let request = PullRequest {
        number: 1,
        author: "ada".to_owned(),
        branch: "fix".to_owned(),
        commit: commit.clone(),
        fork_owner: None,
    };
    let mut body = world.forge.put_pull_request(world.id, &request).unwrap();
    body["action"] = action.into();
    world.forge.send_webhook(world.id, "pull_request", body, "ada").unwrap();
    commit
}

async fn only_comment(world: &OnGitHub, wanted: impl Fn(&str) -> bool) -> String {
    let comments = wait::until("the comment changes", async || {
        Some(world.forge.comments()).filter(|all| all.first().is_some_and(|first| wanted(first)))
    });
    let mut comments = comments.await;
    assert_eq!(comments.len(), 1);
    comments.remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn check_and_one_comment_quote_the_cause_as_text_until_its_log_is_deleted() {
    let world = OnGitHub::connect(WORKFLOW).await;
    world.enable().await;
    world.node.put("/v1/repos/acme%2Fapp/secrets/KEY", serde_json::json!({ "value": "hunter22" })).await;
    assert_eq!(world.troupe("repo add acme/app --failure-comment true --build-merge false").await.code, 0);
    propose(&world, "opened", FAILS);

    let check = world
        .forge
        .wait_for_check_run(|check| check.name.contains("/ build") && check.conclusion == "failure");
    let check = check.unwrap();
    assert_has(&check.title, &["missing_total undeclared ***"]);
    let comment = only_comment(&world, |text| text.contains("missing_total")).await;
    for text in [&check.summary, &comment] {
        assert_has(text, &["\n````text\n", "\n ```\n /close @everyone\n````"]);
        assert!(!text.contains("hunter22"), "{text}");
    }

    let run = world.ended(1).await.0["id"].as_str().unwrap().to_owned();
    assert!(world.node.delete(&format!("/v1/runs/{run}/logs")).await.0.is_success());
    only_comment(&world, |text| !text.contains("missing_total")).await;
    let is_clean =
        || world.forge.check_runs().iter().all(|check| !format!("{check:?}").contains("missing_total"));
    wait::until("no check quotes the log", async || is_clean().then_some(())).await;

    let mended = propose(&world, "synchronize", "true");
    only_comment(&world, |text| text.contains(&mended)).await;
    assert_eq!(world.count_runs().await, 2, "the comment starts no run");
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn public_forge_gets_no_line_of_a_private_log() {
    let world = OnGitHub::connect(WORKFLOW).await;
    world.forge.change_repo(world.id, |repo| repo.is_public = true).unwrap();
    world.enable().await;
    world.git.commit("build.sh", FAILS).unwrap();

    for (command, is_quoted) in [
        ("repo visibility acme/app private", false),
        ("repo visibility acme/app public", true),
        ("repo add acme/app --quote-failures never", false),
    ] {
        let done = world.troupe(command).await;
        assert_eq!(done.code, 0, "{}", done.stderr);
        let (commit, _) = world.push("ada");
        let of_run = |check: &fixtures::mock_forge::CheckRun| {
            check.commit == commit && check.title.starts_with("failed in")
        };
        let check = world.forge.wait_for_check_run(of_run).unwrap();
        assert_eq!(format!("{check:?}").contains("missing_total"), is_quoted, "{command}");
    }
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_line_leaves_once_a_step_has_had_a_secret() {
    let world = OnGitHub::connect(WORKFLOW).await;
    world.enable().await;
    let secret = "it's a $ecret, Grüße";
    world.node.put("/v1/repos/acme%2Fapp/secrets/KEY", serde_json::json!({ "value": secret })).await;
    world.git.commit("build.sh", "true").unwrap();
    let script = r#"bash -xc ': "$KEY"'; echo "error: $KEY" | tr a-z b-za; echo "error: denied"; echo "::error file=a.c::denied"; exit 1"#;
    world.git.commit("deploy.sh", script).unwrap();

    let (commit, _) = world.push("ada");
    let (_, log) = world.ended(1).await;
    assert!(log.contains("+ : ") && log.contains("error: denied") && !log.contains("ecret"), "{log}");
    world
        .forge
        .wait_for_check_run(|check| check.external_id == commit && check.conclusion == "failure")
        .unwrap();
    world.forge.wait_for_check_run(|check| check.title.starts_with("failed in")).unwrap();
    let sent = format!("{:?}", world.forge.calls());
    assert!(!sent.contains("denied") && !sent.contains("fdsfu"), "{sent}");
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deletion_of_a_log_covers_the_reruns() {
    let world = OnGitHub::connect(WORKFLOW).await;
    world.enable().await;
    world.git.commit("build.sh", FAILS).unwrap();
    world.push("ada");
    let first = world.ended(1).await.0["id"].as_str().unwrap().to_owned();
    assert_eq!(world.troupe(&format!("run rerun {first}")).await.code, 0);
    let (rerun, log) = world.ended(2).await;
    assert_has(&log, &["missing_total"]);

    assert_eq!(world.troupe(&format!("run delete {first}.0 --logs --yes")).await.code, 0);
    let rerun = rerun["id"].as_str().unwrap();
    assert!(!world.troupe(&format!("logs {rerun}")).await.text().contains("missing_total"));
    assert!(!world.node.get("/v1/runs").await.1.to_string().contains("missing_total"));
    let is_clean = || !format!("{:?}", world.forge.check_runs()).contains("missing_total");
    wait::until("no check quotes the log", async || is_clean().then_some(())).await;
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn check_ends_despite_a_rename_and_the_check_of_another_app() {
    let world =
        OnGitHub::connect("on: push\njobs: { build: { runs-on: absent, steps: [run: 'true'] } }").await;
    world.enable().await;
    let commit = world.git.commit("change", "").unwrap();
    world.forge.add_foreign_check(world.id, &commit);
    world.forge.push(world.id, "main", &commit, "ada").unwrap();
    world
        .forge
        .wait_for_check_run(|check| check.name.ends_with("build") && check.title.contains("absent"))
        .unwrap();

    world
        .forge
        .change_repo(world.id, |repo| repo.clone_url = repo.clone_url.replace("/app", "/shop"))
        .unwrap();
    world.forge.rename_repo(world.id, "acme/shop").unwrap();
    assert_eq!(world.troupe("queue map absent linux").await.code, 0);
    world
        .forge
        .wait_for_check_run(|check| check.external_id == commit && check.conclusion == "success")
        .unwrap();
    assert!(world.forge.calls().iter().all(|call| call.code != 403));
    world.node.stop().await;
}
