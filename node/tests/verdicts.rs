//! Cases in which "green", "approved" or "built from main" could be false. `tests/verdict` has random histories of them.

use cluster_state::StatusResult;
use domain::{JobState, Outcome, RunId};
use node::server::RunningNode as _;
use reqwest::StatusCode;
use serde_json::{Value, json};

use crate::cli_support::{Done, troupe};
use crate::project_support::assert_has;
use crate::provenance::{Download, id};
use crate::setup_support::MAIN;
use crate::shells::{WAITS, configure, enter_and_release, shell, token};
use crate::support::{SECRET, read, sign};
use crate::trust_support::Team;

const DEPLOY: &str = "on: [push, workflow_dispatch]
jobs:
  deploy: { runs-on: linux, environment: production, steps: [run: echo deployed] }";
const UPLOAD: &str = "{ uses: actions/upload-artifact@v4, if: always(), with: { name: dist, path: NOTE } }";
const LATEST: &str = "/v1/latest/team/demo/ci.yml?name=dist&path=NOTE";

async fn as_holder(team: &Team, token: &str, words: &str) -> Done {
    troupe(&[&team.node.url("")], token, &Vec::from_iter(words.split(' '))).await
}

#[track_caller]
fn assert_refused(done: &Done, part: &str) {
    assert!(done.code != 0, "{}", done.text());
    assert_has(&done.stderr, &[part]);
}

/// Waits until a job of the run with this number is in this state. Returns the run's id.
async fn until_job(team: &Team, number: u64, job: usize, state: &str) -> String {
    let run = team.node.run_until(|run| run["number"] == number && run["jobs"][job]["state"] == state).await;
    run["id"].as_str().unwrap().to_owned()
}

/// Points pull request 7 and its branch to a new commit.
fn propose(team: &Team, note: &str) -> String {
    let commit = team.commit_at("refs/pull/7/head", note);
    team.in_git(&["branch", "--force", "topic", &commit]);
    commit
}

async fn verify_as_main(team: &Team, run: &str) -> Done {
    Download::of(team, run).await.verify("dist", "--ref main").await
}

fn status(team: &Team, run: &Value, job: Option<u16>) -> (String, StatusResult) {
    let id: RunId = run["id"].as_str().unwrap().parse().unwrap();
    let status = team.node.store().state().commit_status(id, job).unwrap();
    (status.name, status.result)
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_same_work_replaces_a_failure() {
    let tests = "name: CI
on: [push, pull_request]
jobs:
  test: { runs-on: linux, if: github.ref != 'refs/heads/new', steps: [run: 'test $GITHUB_RUN_ATTEMPT = 2'] }";
    let team = Team::start(tests, configure).await;
    let preview = "name: CI\non: { pull_request: { types: [labeled] } }\njobs: { test: { runs-on: linux, steps: [run: 'true'] } }";
    team.git.commit(".github/workflows/preview.yml", preview).unwrap();
    propose(&team, "change");
    let mut request = team.pull_request(7, "team/demo");
    let failed = team.run("pull_request", &request).await;
    request["action"] = "labeled".into();
    let labeled = team.run("pull_request", &request).await;
    labeled.is("branch", "succeeded");
    assert_eq!(
        status(&team, &labeled.run, None),
        ("troupe / CI (pull_request)".to_owned(), StatusResult::Failed)
    );
    assert_eq!(
        status(&team, &labeled.run, Some(0)),
        ("troupe / CI / test (pull_request)".to_owned(), StatusResult::Failed)
    );
    let rerun = team.set(&format!("run rerun {}", id(&failed))).await;
    team.ended(rerun.lines().next().unwrap()).await.is("branch", "succeeded");
    assert_eq!(status(&team, &labeled.run, None).1, StatusResult::Succeeded);

    team.push(MAIN).await.is("protected_ref", "failed");
    team.in_git(&["branch", "new"]);
    let skipped = team.push("refs/heads/new").await;
    assert_eq!(
        status(&team, &skipped.is("branch", "skipped").run, None),
        ("troupe / CI".to_owned(), StatusResult::Failed)
    );
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_setting_starts_a_job_that_waits_for_approval() {
    let team = Team::start(DEPLOY, configure).await;
    team.set("environment set team/demo production --approval --ref main").await;
    team.send("push", &team.push_of(MAIN, "ann")).await;
    let run = until_job(&team, 1, 0, "held").await;
    let state = || team.node.store().state().jobs.get(&format!("{run}.0").parse().unwrap()).unwrap().state;

    let unchanged = team.set("environment set team/demo production").await;
    assert!(unchanged.contains("wait for approval") && !unchanged.contains("lifts"), "{unchanged}");
    let whole_run = team.cli(&format!("run approve {run}")).await;
    assert_eq!(whole_run.code, 4);
    assert_has(&whole_run.stderr, &["troupe job approve"]);
    let lifted = team.set("environment set team/demo production --no-approval").await;
    assert_has(&lifted, &["lifts a protection: the environment production of team/demo needs no approval"]);
    assert_has(&lifted, &["still waits for its approval"]);
    assert_eq!(state(), JobState::Held);
    assert_has(
        &team.set("environment remove team/demo production").await,
        &["loses its rules", "has failed without its environment"],
    );
    assert_eq!(state(), JobState::Finished(Outcome::Failed));

    team.set("environment set team/demo production --approval").await;
    team.git.commit("NOTE", "another").unwrap();
    team.send("push", &team.push_of(MAIN, "ann")).await;
    until_job(&team, 2, 0, "held").await;
    assert_has(&team.set("environment set team/demo production --ref release").await, &["has failed under"]);

    assert_has(&team.set("policy set team/*").await, &["allows everything"]);
    team.set("policy set team/* --events push --pinned").await;
    assert!(!team.set("policy set team/* --actions --keep").await.contains("lifts"));
    assert_has(
        &team.set("policy set team/* --events push --actions").await,
        &["allows actions that are not pinned"],
    );
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn repository_that_is_off_starts_nothing_and_loses_nothing() {
    let team = Team::start(DEPLOY, configure).await;
    team.push(MAIN).await.is("protected_ref", "succeeded");
    team.set("environment set team/demo production --approval").await;
    team.set("repo disable team/demo").await;
    let push = team.push_of(MAIN, "ann").to_string();
    let (code, answer) =
        read(team.node.hook("team/demo", &push, "off", "push", Some(&sign(SECRET, &push))).await).await;
    assert_eq!((code, &answer["delivery"]), (StatusCode::OK, &Value::Null), "{answer}");
    assert_refused(&team.cli("dispatch team/demo ci.yml").await, "disabled");
    assert_refused(&team.cli("run rerun team/demo#1").await, "disabled");
    team.set("run show team/demo#1").await;
    team.set("repo enable team/demo").await;
    team.set("dispatch team/demo ci.yml").await;
    until_job(&team, 2, 0, "held").await;
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn workflow_that_is_off_starts_nothing_and_keeps_its_numbers() {
    let team = Team::start(DEPLOY, configure).await;
    team.push(MAIN).await.is("protected_ref", "succeeded");
    assert_refused(&team.cli("workflow disable team/demo other.yml").await, "cannot find the workflow");
    team.set("workflow disable team/demo ci.yml").await;
    assert_has(&team.set("workflow list team/demo").await, &["ci.yml is disabled"]);
    assert!(team.send("push", &team.push_of(MAIN, "ann")).await.is_empty());
    assert_refused(&team.cli("dispatch team/demo ci.yml").await, "troupe workflow enable");
    assert_refused(&team.cli("run rerun team/demo#1").await, "troupe workflow enable");
    team.set("workflow enable team/demo .github/workflows/ci.yml").await;
    assert_eq!(team.push(MAIN).await.is("protected_ref", "succeeded").run["number"], 2);

    team.git.commit(".github/workflows/ci.yml", &format!("name: CI\n{DEPLOY}")).unwrap();
    team.git.commit(".github/workflows/more.yml", &format!("name: ci\n{DEPLOY}")).unwrap();
    team.send("push", &team.push_of(MAIN, "ann")).await;
    assert_has(&team.set("workflow disable team/demo ci.yml").await, &["more.yml has the same name"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn job_that_sums_up_others_shows_that_one_found_no_node() {
    let workflow = "on: push
jobs:
  linux: { runs-on: linux, steps: [run: 'true'] }
  windows: { runs-on: windows, steps: [run: 'true'] }
  all: { needs: [linux, windows], if: always(), runs-on: linux, steps: [run: 'true'] }";
    let team = Team::start(workflow, configure).await;
    team.node.put("/v1/queue/policy", json!({ "missing_labels": { "skip": ["windows"] } })).await;
    let run = team.push(MAIN).await.run;
    let result = |key: &str| {
        let index = run["jobs"].as_array().unwrap().iter().position(|job| job["key"] == key).unwrap();
        status(&team, &run, Some(index as u16)).1
    };
    assert_eq!([result("linux"), result("all")], [StatusResult::Succeeded, StatusResult::Unserved]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pool_that_runs_forks_takes_no_deployment() {
    let workflow = "on: [push, pull_request]
jobs:
  build: { runs-on: pooled, environment: \"${{ github.event_name == 'push' && 'production' || '' }}\", steps: [run: 'true'] }";
    let team = Team::on_worker(workflow).await;
    team.set("pool set forks --forks --labels pooled").await;
    let worker = team.node.add_worker("for-forks", |config| config.node.pool = "forks".to_owned()).await;
    team.send("push", &team.push_of(MAIN, "ann")).await;
    let deployment = until_job(&team, 1, 0, "queued").await;
    team.commit_at("refs/pull/7/head", "of a fork");
    team.run("pull_request", &team.pull_request(7, "eve/demo")).await.is("fork", "succeeded");
    assert_eq!(team.node.get(&format!("/v1/runs/{deployment}")).await.1["jobs"][0]["state"], "queued");
    assert_has(&team.set("pool set forks --trust protected_ref").await, &["lifts a protection"]);
    team.ended(&deployment).await.is("protected_ref", "succeeded");
    worker.stop().await;
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shell_stays_with_the_files_and_makes_its_user_an_author() {
    let download = "{ uses: actions/download-artifact@v4, with: { name: dist } }";
    let workflow = format!(
        "name: build
on: push
jobs:
  build: {{ runs-on: linux, steps: [{WAITS}, {UPLOAD}] }}
  deploy: {{ needs: build, runs-on: linux, environment: production, steps: [{download}] }}"
    );
    let team = Team::start(&workflow, configure).await;
    let follower = format!(
        "on: {{ workflow_run: {{ workflows: [build], types: [completed] }} }}
jobs:
  release:
    runs-on: linux
    steps:
      - {{ uses: actions/download-artifact@v4, with: {{ name: dist, run-id: '${{{{ github.event.workflow_run.id }}}}', github-token: x }} }}
      - {UPLOAD}"
    );
    team.git.commit(".github/workflows/release.yml", &follower).unwrap();
    let developer = token(&team, "submit").await;
    team.set("environment set team/demo production --approval --prevent-self-review").await;
    team.send("push", &team.push_of(MAIN, "ann")).await;
    let run = until_job(&team, 1, 0, "running").await;
    enter_and_release(&team, &developer, &format!("{run}.0"), "echo edited >NOTE").await;
    until_job(&team, 1, 1, "held").await;

    assert_has(&team.set(&format!("run show {run}")).await, &["build: token:submit had a shell"]);

    let approve = format!("job approve {run}.1");
    assert_refused(&team.cli(&approve).await, "may be the pusher's");
    let reviewer = token(&team, "admin").await;
    team.node
        .put("/v1/repos/team/demo/environments/production", json!({ "reviewers": ["token:submit"] }))
        .await;
    assert_refused(&as_holder(&team, &developer, &approve).await, "had a shell in its run");
    team.set("environment set team/demo production --prevent-self-review=false --no-reviewer").await;
    let approved = as_holder(&team, &reviewer, &approve).await;
    assert_has(&approved.stderr, &["may get untrusted files: token:submit had a shell"]);

    let release = until_job(&team, 2, 0, "finished").await;
    team.ended(&release).await.is("protected_ref", "succeeded").says(0, "count as untrusted");
    assert_refused(&verify_as_main(&team, &release).await, "token:submit had a shell");
    assert_has(&team.text(&LATEST.replace("ci.yml", "release.yml")).await, &["the newest is not, because"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_good_builds_of_main_verify_and_are_served_as_main() {
    let workflow = format!(
        "on: {{ push: {{}}, workflow_dispatch: {{ inputs: {{ ref: {{}} }} }} }}
jobs:
  build:
    runs-on: linux
    continue-on-error: true
    steps:
      - {{ uses: actions/checkout@v4, with: {{ ref: '${{{{ inputs.ref }}}}' }} }}
      - {{ uses: actions/cache@v4, with: {{ path: NOTE.kept, key: 'k-${{{{ github.run_number }}}}' }} }}
      - run: cp NOTE NOTE.kept; test $(cat NOTE) != bad
      - {UPLOAD}"
    );
    let team = Team::start(&workflow, configure).await;
    team.git.commit("NOTE", "good").unwrap();
    assert_eq!(verify_as_main(&team, &id(&team.push(MAIN).await)).await.code, 0);
    team.set("dispatch team/demo ci.yml --input ref=main").await;
    assert_eq!(verify_as_main(&team, &until_job(&team, 2, 0, "finished").await).await.code, 0);

    let fork = team.commit_at("refs/pull/8/head", "fork");
    team.set("dispatch team/demo ci.yml --input ref=refs/pull/8/head").await;
    let other = until_job(&team, 3, 0, "finished").await;
    team.ended(&other).await.says(0, "Cache not saved: the job is less trusted than its run");
    assert_refused(&verify_as_main(&team, &other).await, &format!("a checkout of {fork}"));

    team.git.commit("NOTE", "bad").unwrap();
    let tolerated = team.push(MAIN).await;
    assert_refused(
        &verify_as_main(&team, &id(tolerated.is("protected_ref", "succeeded"))).await,
        "did not succeed",
    );
    assert_eq!(team.text(LATEST).await, "good");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn merged_pull_request_restores_nothing_from_its_earlier_commits() {
    let workflow = "on: { pull_request: { types: [opened, closed] } }
jobs:
  build:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - { uses: actions/cache@v4, with: { path: tool, key: tool } }
      - run: test -f tool || cp NOTE tool; echo tool is $(cat tool)";
    let team = Team::start(workflow, configure).await;
    team.set("repo add team/demo --build-merge true").await;
    propose(&team, "draft");
    team.run("pull_request", &team.pull_request(7, "team/demo")).await.says(0, "tool is draft");
    let reviewed = propose(&team, "reviewed");
    let mut request = team.pull_request(7, "team/demo");
    team.in_git(&["merge", "-q", "--ff-only", &reviewed]);
    request["action"] = "closed".into();
    request["pull_request"]["merged"] = true.into();
    request["pull_request"]["merge_commit_sha"] = reviewed.into();
    team.run("pull_request", &request).await.says(0, "tool is reviewed");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn token_that_cannot_push_reads_no_secret_and_ends_with_its_repository() {
    let team = Team::start(
        &format!("on: workflow_dispatch\njobs: {{ a: {{ runs-on: linux, steps: [{WAITS}] }} }}"),
        configure,
    )
    .await;
    team.set("secret set team/demo KEY").await;
    let starter = token(&team, "dispatch").await;
    assert_eq!(as_holder(&team, &starter, "dispatch team/demo ci.yml").await.code, 0);
    let job = format!("{}.0", until_job(&team, 1, 0, "running").await);
    assert_refused(&as_holder(&team, &starter, "run cancel team/demo#1").await, "needs submit");
    assert_refused(&shell(&team, &token(&team, "submit").await, &job, "true").await, "allowed secrets");

    let admin = token(&team, "admin").await;
    team.set("repo add team/demo --shells false").await;
    assert_refused(&shell(&team, &admin, &job, "true").await, "shells are turned off");
    assert_has(
        &team.set("repo add team/demo --shells true").await,
        &["lifts a protection: team/demo allows shells"],
    );
    enter_and_release(&team, &admin, &job, "true").await;
    until_job(&team, 1, 0, "finished").await;

    team.set("repo remove team/demo --yes").await;
    team.register("team/demo", json!({})).await;
    assert_eq!(as_holder(&team, &admin, "variable list team/demo").await.code, 3);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unsigned_request_does_not_fail_the_webhook() {
    let team = Team::start(DEPLOY, configure).await;
    team.push(MAIN).await;
    assert_eq!(
        team.node.hook("team/demo", "{}", "1", "push", Some("sha256=00")).await.status(),
        StatusCode::UNAUTHORIZED
    );
    let is_noted = |repo: &Value| repo["contacts"]["unsigned_request"].is_object();
    let repo = team.node.get_until("/v1/repos/team/demo", "the request is noted", is_noted).await;
    assert_eq!(repo["contacts"]["webhook"]["error"], Value::Null);
    team.node.stop().await;
}
