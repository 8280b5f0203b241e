//! Statements about artifacts: what they say, who accepts them, and how they are found. The chaos tests have cosign.

use std::fs;

use domain::{StatementSegment, Timestamp};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use state_machine::{ForgetRuns, NewSegment, ReplaceSegments};
use tempfile::TempDir;

use crate::cli_support::{Done, troupe};
use crate::project_support::assert_has;
use crate::setup_support::MAIN;
use crate::shells::configure;
use crate::trust_support::{Ended, FILE, Team};

const WORKFLOW: &str = "on: [push, pull_request]
jobs:
  build:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - uses: team/lib@v1
      - { uses: actions/cache@v4, with: { path: kept, key: 'deps-${{ secrets.KEY }}' } }
      - run: mkdir dist; touch kept; cp NOTE dist/note; echo ${{ vars.LEVEL }} >dist/level; test $(cat NOTE) != bad
      - { uses: actions/upload-artifact@v4, if: always(), with: { name: dist, path: dist } }
";

async fn start() -> Team {
    let team = Team::start(WORKFLOW, configure).await;
    team.add_library();
    team.register("team/lib", json!({ "shares_actions": true, "shares_actions_with": ["team/demo"] })).await;
    for words in
        ["secret set team/demo KEY", "variable set team/demo LEVEL high", "variable set team/demo UNUSED x"]
    {
        team.set(words).await;
    }
    team
}

pub fn id(ended: &Ended) -> String {
    ended.run["id"].as_str().unwrap().to_owned()
}

async fn push(team: &Team, note: &str) -> String {
    team.git.commit("NOTE", note).unwrap();
    id(&team.push(MAIN).await)
}

fn sha256(text: &str) -> String {
    hex::encode(Sha256::digest(text))
}

/// The artifact `dist` of a run, with its statement and the keys.
pub struct Download(TempDir);

impl Download {
    pub async fn of(team: &Team, run: &str) -> Self {
        let new = Self(tempfile::tempdir().unwrap());
        team.set(&format!("artifacts {run} --download {}", new.path(""))).await;
        fs::write(
            new.path("dist.intoto.jsonl"),
            team.set(&format!("provenance get {run} --name dist")).await,
        )
        .unwrap();
        fs::write(new.path("key"), team.set("provenance key").await).unwrap();
        new
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    pub async fn verify(&self, path: &str, options: &str) -> Done {
        let words = format!("verify {} --key {} {options}", self.path(path), self.path("key"));
        troupe(&["http://127.0.0.1:1"], "none", &Vec::from_iter(words.split_whitespace())).await
    }

    pub async fn refuses(&self, path: &str, options: &str, why: &str) {
        let done = self.verify(path, options).await;
        assert!(done.code == 1 && done.stderr.contains(why), "{options}: {} {}", done.code, done.stderr);
    }

    pub async fn build_definition(&self) -> Value {
        let done = self.verify("dist", "--json").await;
        assert_eq!(done.code, 0, "{}", done.stderr);
        done.json()["predicate"]["buildDefinition"].take()
    }
}

/// Returns each dependency as `KIND NAME`.
pub fn dependencies(build: &Value) -> Vec<String> {
    let line = |one: &Value| format!("{} {}", one["annotations"]["kind"], one["name"]).replace('"', "");
    build["resolvedDependencies"].as_array().unwrap().iter().map(line).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn statement_says_what_went_in_and_any_change_is_refused() {
    let team = start().await;
    push(&team, "one").await;
    let download = Download::of(&team, &push(&team, "two").await).await;
    let commit = team.in_git(&["rev-parse", "main"]);
    let build = download.build_definition().await;
    assert_eq!(dependencies(&build), ["source self", "action team/lib@v1", "cache deps-***"]);
    assert_eq!(build["resolvedDependencies"][0]["digest"]["gitCommit"], commit);
    assert_eq!(build["externalParameters"]["variables"], json!({ "LEVEL": sha256("high") }));
    assert!(build["internalParameters"]["delivery"]["logIndex"].as_u64() > Some(0), "{build}");
    assert!(
        ["t0ken", "k3y-value", "\"KEY\""].iter().all(|secret| !build.to_string().contains(secret)),
        "{build}"
    );

    let claims = format!("--repo team/demo --ref main --workflow ci.yml --commit {commit:.9}");
    assert_eq!(download.verify("dist/note", &claims).await.code, 0);
    for wrong in
        ["--repo team/dem", "--ref refs/tags/main", "--workflow i.yml", "--commit 0000000", "--reproduced"]
    {
        download.refuses("dist/note", wrong, " not ").await;
    }
    fs::write(download.path("dist/note"), "twO").unwrap();
    download.refuses("dist/note", "", "differs").await;
    for (name, text, code) in [("note", "high\n", 1), ("renamed", "high\n", 0), ("renamed", "other", 1)] {
        fs::write(download.path(name), text).unwrap();
        let statement = format!("--statement {}", download.path("dist.intoto.jsonl"));
        assert_eq!(download.verify(name, &statement).await.code, code, "{name} {text}");
    }
    download.refuses("dist", "", "\"note\" differs").await;
    fs::rename(download.path("dist/note"), download.path("dist/more")).unwrap();
    download.refuses("dist", "", "\"more\" is not in").await;
    fs::remove_file(download.path("dist/more")).unwrap();
    download.refuses("dist", "", "\"note\" is missing").await;
    let statement = fs::read_to_string(download.path("dist.intoto.jsonl")).unwrap();
    fs::write(download.path("dist.intoto.jsonl"), statement.replacen("eyJf", "eyJg", 1)).unwrap();
    download.refuses("dist/level", "", "was changed").await;

    team.set("provenance rotate").await;
    Download::of(&team, "team/demo#1").await.build_definition().await;
    let failed = Download::of(&team, &push(&team, "bad").await).await;
    failed.refuses("dist", "", "did not succeed").await;
    assert_eq!(failed.verify("dist", "--allow-untrusted").await.code, 0);
    fs::copy(download.path("key"), failed.path("key")).unwrap();
    failed.refuses("dist", "--allow-untrusted", "another key").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn file_is_found_after_its_run_is_gone() {
    let team = start().await;
    let first = push(&team, "one").await;
    let second = push(&team, "two").await;
    team.set(&format!("provenance get {second}")).await;
    let statement = team.set(&format!("provenance get {first}")).await;
    team.node.store().propose(ForgetRuns { runs: vec![first.parse().unwrap()] }.into()).await.unwrap();
    assert_eq!(team.node.get(&format!("/v1/runs/{first}")).await.0, 404);
    assert_eq!(team.set(&format!("provenance get {first}.0/1 --name dist")).await, statement);

    let found = team.set(&format!("provenance find SHA256:{}", sha256("one").to_uppercase())).await;
    assert!(found.contains("team/demo#1") && !found.contains("#2"), "{found}");
    assert_has(
        &team.set(&format!("provenance find {}/NOTE", team.git.repo().display())).await,
        &["team/demo#2", "note"],
    );
    assert_eq!(team.cli(&format!("provenance find {}", sha256("never"))).await.code, 1);
    let path = format!("/v1/provenance/files/{}?limit=1", sha256("high\n"));
    let (_, newer) = team.node.get(&path).await;
    let (_, older) = team.node.get(&format!("{path}&cursor={}", newer["next"].as_str().unwrap())).await;
    assert_eq!(
        json!([newer["items"][0]["run"], older["items"][0]["run"], older["next"]]),
        json!([second, first, null])
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn newest_artifact_ignores_failures_forks_and_reruns_of_old_commits() {
    let team = start().await;
    team.git.commit(FILE, &WORKFLOW.replace("uses: team/lib@v1", "run: 'true'")).unwrap();
    let first = push(&team, "one").await;
    let second = push(&team, "two").await;
    push(&team, "bad").await;
    team.ended(team.set(&format!("run rerun {first}")).await.trim()).await;
    team.commit_at("refs/heads/topic", "topic");
    team.push("refs/heads/topic").await;
    team.commit_at("refs/pull/7/head", "fork");
    let fork = team.run("pull_request", &team.pull_request(7, "eve/demo")).await;
    Download::of(&team, &id(&fork)).await.refuses("dist", "--repo team/demo", "for a fork").await;

    let get = async |query: &str| team.text(&format!("/v1/latest/team/demo/ci.yml?name=dist{query}")).await;
    assert_eq!([get("&path=note").await, get("&path=note&branch=topic").await], ["two", "topic"]);
    assert!(get("").await.starts_with("PK"));
    assert_eq!(get("&provenance=true").await, team.set(&format!("provenance get {second}")).await.trim());
    assert_has(&get("&branch=refs/pull/7/head").await, &["no successful run"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn statements_survive_a_merge_and_expire() {
    let team = start().await;
    let mut signed = Vec::new();
    for note in ["1", "2", "3", "4"] {
        let words = format!("provenance get {}", push(&team, note).await);
        signed.push((team.set(&words).await, words));
    }
    team.node.until_state("the segments are merged", |state| state.statement_segments.len() == 1).await;
    for (statement, words) in signed {
        assert_eq!(team.set(&words).await, statement);
    }

    let state = team.node.store().state();
    let ((id, segment), (node, _)) = state.statement_segments.iter().zip(state.nodes.iter()).next().unwrap();
    let aged = NewSegment {
        segment: StatementSegment { signed_at: Timestamp(1), ..*segment },
        node: *node,
        places: Vec::new(),
    };
    team.node
        .store()
        .propose(ReplaceSegments { old: vec![(*id, segment.blob)], merged: Some(aged) }.into())
        .await
        .unwrap();
    team.node
        .until_state("the segment has expired", |state| {
            state.statement_segments.is_empty() && state.copy_locations(&segment.blob.digest).is_empty()
        })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn run_that_follows_a_branch_does_not_pass_for_the_default_branch() {
    let team = start().await;
    let follower =
        WORKFLOW.replace("[push, pull_request]", "{ workflow_run: { workflows: [ci], types: [completed] } }");
    team.git.commit(FILE, &format!("name: ci\n{WORKFLOW}")).unwrap();
    team.git.commit(".github/workflows/after.yml", &follower).unwrap();
    let has_ended = async |number: u64| {
        team.node.run_until(|run| run["number"] == number && !run["outcome"].is_null()).await
    };
    push(&team, "main").await;
    has_ended(2).await;
    team.commit_at("refs/heads/topic", "topic");
    team.push("refs/heads/topic").await;
    has_ended(4).await;
    Download::of(&team, "team/demo#4").await.refuses("dist", "--ref main", "unprotected branch").await;
    let newest = team.text("/v1/latest/team/demo/after.yml?name=dist&provenance=true").await;
    assert_eq!(newest, team.set("provenance get team/demo#2").await.trim());
}

#[tokio::test(flavor = "multi_thread")]
async fn comparison_names_commits_variables_caches_and_files() {
    let team = start().await;
    push(&team, "one").await;
    team.set("variable set team/demo LEVEL low").await;
    team.set("variable set team/demo UNUSED y").await;
    let view = team.cli(&format!("compare {} --json", push(&team, "two").await)).await.json();
    let names = Vec::from_iter(view["changes"].as_array().unwrap().iter().map(|one| one["name"].clone()));
    assert_eq!(names, ["commit", "deps-***", "self", "LEVEL"]);
    assert_has(
        &team.set("compare team/demo#1 team/demo#2").await,
        &["dist/note: line 1", "before: \"one\"", "0 the same, 2 not"],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn checkout_of_another_branch_keeps_trust_only_by_its_input() {
    let workflow = "on: push
jobs:
  publish:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - { uses: actions/checkout@v4, with: { ref: gh-pages, path: site, trusted-ref: '${{ vars.TRUSTED }}' } }
      - { uses: actions/cache/save@v4, with: { path: NOTE, key: 'k-${{ github.run_number }}' } }
      - { uses: actions/upload-artifact@v4, with: { name: dist, path: NOTE } }";
    let team = Team::start(workflow, configure).await;
    team.commit_at("refs/heads/gh-pages", "site");

    for (trusted, cache) in [("other", "Cache not saved"), ("gh-pages", "Cache saved")] {
        team.set(&format!("variable set team/demo TRUSTED {trusted}")).await;
        team.git.commit("NOTE", trusted).unwrap();
        let ended = team.push(MAIN).await;
        let log = &ended.is("protected_ref", "succeeded").says(0, cache).logs[0];
        let is_vouched_for = trusted == "gh-pages";
        assert_eq!(log.contains("add `trusted-ref: gh-pages`"), !is_vouched_for, "{log}");

        let verified = Download::of(&team, &id(&ended)).await.verify("dist", "--ref main").await;
        assert_eq!(verified.code == 0, is_vouched_for, "{}", verified.stderr);
    }
    team.node.stop().await;
}
