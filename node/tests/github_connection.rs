//! What one connection to GitHub gives: tokens for jobs, dispatches, and builds without an open port.

use fixtures::mock_forge::{PullRequest, Role};
use fixtures::{MockForge, PrivateGit};
use serde_json::{Value, json};

use crate::cli_support::troupe;
use crate::github_support::{BOT, FILE, OnGitHub};
use crate::project_support::assert_has;
use crate::teams_support::{Connected, ended};
use crate::web::Browser;

#[tokio::test(flavor = "multi_thread")]
async fn guide_leads_to_a_green_check_and_a_working_token() {
    let workflow = r#"on: [push, issue_comment]
permissions: { contents: read, issues: write }
jobs:
  test:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: |
          curl --silent --fail-with-body --header "Authorization: Bearer ${{ github.token }}" --data '{"body": "Built"}' \
              "$GITHUB_API_URL/repos/$GITHUB_REPOSITORY/issues/1/comments""#;
    let node = Connected::node(240).await;
    let forge = MockForge::github().unwrap();
    let git = PrivateGit::named("acme/app", workflow, "", "").unwrap();
    let id = forge.add_repo("acme/app", &git.url());
    forge.set_head(id, "main", &git.commit("README", "").unwrap()).unwrap();
    let run =
        async |words: &str| troupe(&[&node.url("")], &node.token, &Vec::from_iter(words.split(' '))).await;

    let link =
        run(&format!("connection add github --kind github --url {} --group acme", forge.url())).await.text();
    let mut browser = Browser::with_token(&node, &node.token).await;
    assert_has(&browser.create_github_app(link.trim()).await, &["github is connected", "/installations/new"]);
    forge.set_installed("acme", true);
    assert_eq!(run("repo enable acme/app").await.code, 0);
    forge.push(id, "main", &git.commit("change", "").unwrap(), "ada").unwrap();

    assert_has(&ended(&node, 1).await.1, &[r#"{"body":"Built"}"#]);
    forge.wait_for_check_run(|check| check.conclusion == "success").unwrap();
    assert_eq!(node.store().state().runs.len(), 1, "the job's comment starts no run");
    let checked = run("connection check github").await;
    // The node is on loopback, where GitHub sends no webhooks.
    let has_other_warning =
        checked.text().lines().any(|line| line.contains("warning") && !line.contains("Troupe fetches them"));
    assert!(checked.code == 0 && !has_other_warning, "{}", checked.text());
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn check_names_what_the_app_lacks() {
    let world = OnGitHub::connect("on: push").await;
    world.enable().await;
    world.forge.set_losing_webhooks(true);
    world.push("ada");
    world.forge.set_app_permissions(json!({ "metadata": "read", "contents": "read", "statuses": "write" }));
    let checked = world.troupe("connection check hub").await;
    let lines = [
        "the App lacks contents: write",
        "subscribe it to",
        "the last one has not arrived",
        "not installed on \"solo\"",
    ];
    assert_has(&checked.text(), &lines);
    assert_eq!(checked.code, 1);
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn public_runs_protected_branches_and_forks_of_members_follow_the_forge() {
    let workflow = "on: [push, pull_request]\njobs: { test: { runs-on: linux, steps: [run: 'echo protected=$GITHUB_REF_PROTECTED'] } }";
    let world = OnGitHub::connect(workflow).await;
    let commit = world.git.commit("change", "").unwrap();
    for name in ["heads/release", "heads/topic", "pull/1/head", "pull/2/head"] {
        fixtures::git(&world.git.repo(), &["update-ref", &format!("refs/{name}"), &commit]).unwrap();
    }
    for branch in ["release", "topic"] {
        world.forge.set_head(world.id, branch, &"1".repeat(40)).unwrap();
    }
    world.forge.change_repo(world.id, |repo| repo.has_ruleset_for_all = true).unwrap();
    world
        .forge
        .change_repo(world.id, |repo| repo.is_public = repo.protected_branches.insert("release".to_owned()))
        .unwrap();
    world.enable().await;
    for (number, branch, line) in [(1, "release", "protected=true"), (2, "topic", "protected=false")] {
        world.forge.push(world.id, branch, &commit, "ada").unwrap();
        assert_has(&world.ended(number).await.1, &[line]);
    }
    assert_has(&Browser::new(&world.node).page("/repos/acme/app").await, &["release"]);

    for (number, login, role) in [(1, "stranger", Role::Read), (2, "member", Role::Write)] {
        world.forge.add_user(login);
        world.forge.set_role(world.id, login, Some(role)).unwrap();
        let author = login.to_owned();
        let branch = "fix".to_owned();
        let fork_owner = Some(login.to_owned());
        let request = PullRequest { number, author, branch, commit: commit.clone(), fork_owner };
        let mut body = world.forge.put_pull_request(world.id, &request).unwrap();
        body["action"] = "opened".into();
        assert_eq!(world.forge.send_webhook(world.id, "pull_request", body, login).unwrap(), [202]);
        world.count_runs().await;
        let run = world.node.run_until(|run| run["number"] == number + 2).await;
        assert_eq!(run["jobs"][0]["state"] == "held", role == Role::Read, "{login}");
    }
    assert_eq!(world.ended(4).await.0["outcome"], "succeeded");
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn run_of_ten_jobs_needs_few_calls() {
    let workflow = "on: push
jobs:
  test:
    runs-on: linux
    strategy: { matrix: { part: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9] } }
    steps: [uses: actions/checkout@v4, run: sleep 1]";
    let world = OnGitHub::connect(workflow).await;
    world.enable().await;
    let before = world.forge.calls().len();
    world.push("ada");
    world.ended(1).await;
    // The commit, the run and the matrix have checks, too.
    let is_done =
        || world.forge.check_runs().iter().filter(|check| check.conclusion == "success").count() == 13;
    fixtures::wait::until("all checks are green", async || is_done().then_some(())).await;
    world.forge.wait_for_revoked_tokens(10).unwrap();
    let calls = world.forge.calls().split_off(before);
    let count = |method: &str, part: &str| {
        calls.iter().filter(|call| call.method == method && call.target.contains(part)).count()
    };
    let created = count("POST", "check-runs");
    let changed = count("PATCH", "check-runs");
    let looked_up = count("GET", "check-runs");
    println!(
        "{} calls, of which {created} create a check, {changed} change one, and {looked_up} look one up",
        calls.len()
    );
    assert!(created == 13 && changed <= 26 && looked_up == 1, "{calls:#?}");
    assert!(count("DELETE", "token") == 10 && count("GET", "/installation") <= 3, "{calls:#?}");
    assert_eq!(calls.iter().filter(|call| call.body["repositories"].is_array()).count(), 10);
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn job_waits_for_its_token_and_gets_new_ones_also_in_its_checkout() {
    let workflow = "on: push
permissions: { contents: write }
env: { FIRST: '${{ github.token }}' }
jobs:
  release:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - { uses: actions/checkout@v6, with: { path: newer } }
      - run: |
          in_git() { git -C \"${1:-.}\" config --get-regexp extraheader | sed 's/.* //' | base64 -d | cut -d: -f2; }
          until [ \"$(in_git)\" != \"$FIRST\" ] && [ \"$(in_git newer)\" = \"$(in_git)\" ]; do sleep 0.1; done
          echo \"in git: $(in_git)\"; printf %s \"$FIRST\" >first
      - run: |
          test \"$FIRST\" != \"$(cat first)\" && test '${{ secrets.GITHUB_TOKEN }}' = \"$FIRST\" && echo \"later: $FIRST\"";
    let world = OnGitHub::connect(workflow).await;
    world.enable().await;
    world.forge.set_token_seconds(12);
    world.forge.limit_job_tokens(2);
    world.push("ada");
    let (run, log) = world.ended(1).await;
    assert_eq!(run["outcome"], "succeeded", "{run} {log}");
    let lines =
        ["has waited for its token", "cannot write contents: the App lacks", "in git: ***\n", "later: ***\n"];
    assert_has(&log, &lines);
    world.forge.wait_for_revoked_tokens(1).unwrap();
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn token_of_a_job_starts_runs_only_by_a_dispatch() {
    let workflow = "on: { push: {}, issue_comment: {}, repository_dispatch: { types: [deploy] }, workflow_dispatch: { inputs: { to: { default: test } } } }
jobs: { say: { runs-on: linux, steps: [run: 'echo \"got ${{ github.event.client_payload.version }}${{ inputs.to }}\"'] } }";
    let world = OnGitHub::connect(workflow).await;
    world.enable().await;
    let send = |event: &str, body: Value| world.forge.send_webhook(world.id, event, body, BOT).unwrap();
    assert_eq!(world.push(BOT).1, [202]);
    assert_eq!(send("issue_comment", json!({ "action": "created", "issue": {}, "comment": {} })), [200]);
    assert_eq!(send("workflow_dispatch", json!({ "workflow": FILE, "ref": "refs/pull/1/head" })), [200]);
    assert_eq!(world.count_runs().await, 0);

    for number in [1, 2] {
        send("repository_dispatch", json!({ "action": "deploy", "client_payload": { "version": "1.2" } }));
        assert_has(&world.ended(number).await.1, &["got 1.2\n"]);
    }
    send("workflow_dispatch", json!({ "workflow": FILE, "ref": "refs/heads/main", "inputs": null }));
    assert_has(&world.ended(3).await.1, &["got test\n"]);
    world.push("renovate[bot]");
    world.ended(4).await;
    let is_for_job = |request: &Value| request["repositories"].is_array();
    assert!(!world.forge.token_requests().iter().any(is_for_job), "no step could read a token");
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn webhooks_that_cannot_reach_the_cluster_are_fetched_once() {
    let world = OnGitHub::connect("on: push\njobs: { test: { runs-on: linux, steps: [run: 'true'] } }").await;
    world.forge.set_losing_webhooks(true);
    world.enable().await;
    world.push(BOT);
    for number in [1, 2] {
        let (commit, codes) = world.push("ada");
        assert_eq!(codes, [0]);
        // A new watcher does not know what was fetched.
        world.restart_watcher().await;
        assert_eq!(world.ended(number).await.0["commit"], commit);
    }
    let check = world
        .forge
        .wait_for_check_run(|check| check.conclusion == "success" && check.name != "troupe")
        .unwrap();
    world.forge.request_rerun(&check, "bob").unwrap();
    world.node.run_until(|run| run["rerun_by"] == "bob").await;
    assert_eq!(world.count_runs().await, 3);
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn workflow_that_is_off_on_github_stays_off_until_it_is_enabled_here() {
    let world = OnGitHub::connect("on: push\njobs: { test: { runs-on: linux, steps: [run: 'true'] } }").await;
    world.forge.change_repo(world.id, |repo| repo.actions.disabled_workflows.push(FILE.to_owned())).unwrap();
    assert_has(&world.enable().await.to_string(), &["ci.yml is disabled, as it is in the forge"]);
    world.push("ada");
    assert_eq!(world.count_runs().await, 0);

    let browser = Browser::with_token(&world.node, &world.node.token).await;
    assert_has(&browser.page("/repos/acme/app").await, &["Disabled.", "form=enable-workflow"]);
    let fields = browser.fields("/settings/acme/app?form=visibility").await;
    let enabled =
        browser.post(&format!("/settings/acme/app?form=enable-workflow&name={FILE}"), &fields).await;
    assert_eq!(enabled.status(), 303);
    // It has moved here, so GitHub's switch no longer counts.
    assert_eq!(world.enable().await["warnings"], json!([]));
    world.push("ada");
    world.ended(1).await;
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn listed_login_signs_in_without_an_organisation() {
    let world = OnGitHub::connect("on: push").await;
    for (login, is_admitted) in [("solo", true), ("other", false)] {
        world.forge.add_user(login);
        world.forge.sign_in_as(login);
        assert_eq!(Browser::with_connection(&world.node, "hub").await.is_ok(), is_admitted, "{login}");
    }
    world.node.stop().await;
}
