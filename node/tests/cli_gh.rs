//! Commands that are typed as for `gh`: each has gh's meaning, or its error names Troupe's own spelling.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;

use crate::cli_support::{self, Done, RUN, StandIn, ok};
use crate::manual::{examples, split_commands};
use crate::project_support::{Project, assert_has};

const FILE: &str = ".github/workflows/ci.yml";
const WORKFLOW: &str = r#"
name: CI
on: { push: {}, pull_request: {}, workflow_dispatch: { inputs: { name: {}, greeting: {} } } }
jobs:
  test:
    runs-on: linux
    steps:
      - { name: Greet, run: echo hello }
      - uses: actions/checkout@v4
      - run: 'if [ -e broken ]; then echo "error: no discount"; exit 1; fi'
      - { uses: actions/upload-artifact@v4, with: { name: app, path: a.txt } }
      - { uses: actions/upload-artifact@v4, with: { name: docs, path: a.txt } }
"#;

async fn build(project: &Project, event: &str, body: Value) -> Value {
    let (_, receipt) = project.node.event(event, event, &body).await;
    project.finished(&project.node.runs_of(&receipt["delivery"]).await[0]).await
}

/// Returns a checkout of main, and its green run.
async fn push_main(project: &Project) -> (PathBuf, Value) {
    let commit = project.git.commit("a.txt", "a").unwrap();
    let push = json!({ "ref": "refs/heads/main", "after": commit, "sender": { "login": "ann" } });
    (project.clone_repo(), build(project, "push", push).await)
}

async fn fail_pull_request(project: &Project, base: &str) {
    let git = |args: &[&str]| fixtures::git(&project.git.repo(), args).unwrap();
    git(&["checkout", "-qb", "topic"]);
    let head = project.git.commit("broken", "").unwrap();
    git(&["update-ref", "refs/pull/7/head", &head]);
    git(&["checkout", "-q", "main"]);
    let side = |name, sha: &str| json!({ "ref": name, "sha": sha, "repo": { "full_name": "team/demo" } });
    let request = json!({ "number": 7, "title": "Add discounts", "head": side("topic", &head), "base": side("main", base) });
    build(project, "pull_request", json!({ "action": "opened", "number": 7, "pull_request": request })).await;
}

async fn type_in(project: &Project, checkout: &Path, words: &[String]) -> Done {
    let words = Vec::from_iter(words.iter().map(String::as_str));
    let mut command = cli_support::command(&[&project.node.url("")], &project.node.token, &words);
    let mut child = command.current_dir(checkout).env("BROWSER", "echo opened").spawn().unwrap();
    // Most commands read nothing.
    drop(child.stdin.take().unwrap().write_all(b"STDIN=piped\n").await);
    cli_support::finish(child).await
}

fn meets(done: &Done, expectation: &str) -> bool {
    let both = done.text() + &done.stderr;
    match expectation.split_at(1) {
        ("=", whole) => done.text().trim_end().replace('\n', " ") == whole,
        ("!", part) => !both.contains(part),
        _ => both.contains(expectation),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn spellings_work_or_name_their_equivalent() {
    let project = Project::start(WORKFLOW).await;
    let (checkout, green) = push_main(&project).await;
    let commit = green["commit"].as_str().unwrap();
    fail_pull_request(&project, commit).await;
    project.node.put("/v1/repos/demo/environments/production", json!({})).await;
    project.node.add_repo("path").await;
    for key in ["npm", "npm-1", "cargo"] {
        crate::caches::keep(&project.node, "demo", "refs/heads/main", key).await;
    }
    crate::caches::keep(&project.node, "demo", "refs/pull/7/head", "cargo").await;
    std::fs::write(checkout.join(".env"), "\u{feff}# mine\rFIRST=one-value\rEMPTY=\rSECOND=${FIRST}\r")
        .unwrap();
    std::fs::write(checkout.join("greeting"), "hi").unwrap();
    let table = include_str!("cli_gh/spellings.txt")
        .replace("$SHA", commit)
        .replace("$RUN", green["github_run_id"].as_str().unwrap())
        .replace("$WORKFLOW", &job_context::run_api::workflow_id(FILE).to_string())
        .replace("$URL", &project.node.url(""));
    let mut wrong = Vec::new();
    let mut last_output = String::new();
    for row in table.lines().filter(|row| !row.is_empty() && !row.starts_with('#')) {
        let cells = Vec::from_iter(row.split(" :: "));
        let line = cells[0].replace("$LAST", last_output.trim());
        let done = type_in(&project, &checkout, &split_commands(&line)[0]).await;
        last_output = done.text();
        if done.code.to_string() != cells[1] || !cells[2..].iter().all(|cell| meets(&done, cell)) {
            wrong.push(format!("{row}\nexit code {}: {last_output:.400}{:.400}", done.code, done.stderr));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn guide_for_scripts_leads_from_a_trial_to_its_cause() {
    let project = Project::start(WORKFLOW).await;
    let (checkout, _) = push_main(&project).await;
    std::fs::write(checkout.join("broken"), "").unwrap();
    let mut results = Vec::<Done>::new();
    for example in examples(include_str!("../../docs/guides/scripts.md")) {
        let trial = results.first().map(|trial| trial.json()["id"].as_str().unwrap().to_owned());
        let words = example[1..].iter().map(|word| word.replace("RUN", trial.as_deref().unwrap_or_default()));
        results.push(type_in(&project, &checkout, &Vec::from_iter(words)).await);
    }
    let [trial, cause, watch, verdict] = &results[..] else { panic!("the guide has other commands") };
    assert_eq!([trial.code, cause.code, watch.code, verdict.code], [1, 0, 0, 0]);
    assert_eq!(trial.json()["outcome"], "failed");
    assert_eq!(cause.json()["key"], "test");
    assert_has(&cause.json()["lines"].to_string(), &["error: no discount"]);
    assert_eq!(watch.json()["outcome"], "succeeded");
    assert_eq!(verdict.json(), json!({ "state": "success", "failed": [] }));
    project.node.stop().await;
}

#[tokio::test]
async fn closed_pipe_is_no_failure_and_hides_none() {
    let server = StandIn::start(|line, _| {
        let run = cli_support::run(&[("failed", 1)]);
        ok(&if line.contains(RUN) { run } else { json!({ "items": [run], "next": null }) })
    })
    .await;
    let show = format!("run show {RUN}");
    for (line, code) in [
        ("runs", 0),
        ("runs --json", 0),
        ("runs -q .", 0),
        ("api v1/runs", 0),
        ("completions bash", 0),
        (&show, 1),
    ] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut command = cli_support::command(&[&server.addr], "token", &Vec::from_iter(line.split(' ')));
        let done = cli_support::finish(command.stdout(writer).spawn().unwrap()).await;
        assert_eq!((done.code, done.stderr.as_str()), (code, ""), "{line}");
    }
}

#[tokio::test]
async fn api_calls_no_other_server() {
    let cluster = StandIn::start(|_, _| ok(&json!({}))).await;
    let other = StandIn::start(|_, _| ok(&json!({}))).await;
    let host = other.addr.trim_start_matches("http://");
    for start in ["http://", "//", "@", &format!("{}@", cluster.addr)] {
        assert_eq!(cluster.troupe(&["api", &format!("{start}{host}/v1/me")]).await.code, 2, "{start}");
    }
    assert_eq!(cluster.troupe(&["api", "v1/me", "-H", &format!("Host: {host}")]).await.code, 2);
    assert_eq!([cluster.asked(""), other.asked("")], [[], []]);
}

#[tokio::test]
async fn piped_list_keeps_its_columns_and_names_failing_runs() {
    let mut run = cli_support::run(&[("failed", 1), ("running", 1)]);
    run["failing"] = true.into();
    let server = StandIn::start(move |_, _| ok(&json!({ "items": [run], "next": null }))).await;
    let listed = server.troupe(&["runs"]).await;
    assert!(listed.text().contains(" open ") && !listed.text().contains("failing"), "{}", listed.text());
    assert_has(&listed.stderr, &["failing", RUN]);
}

#[tokio::test]
async fn checks_of_a_branch_ignore_forks_and_tags_of_that_name() {
    let mut tag = cli_support::run(&[("succeeded", 1)]);
    tag["event"] = "push".into();
    tag["git_ref"] = "refs/tags/main".into();
    let mut fork = tag.clone();
    fork["event"] = "pull_request".into();
    fork["pull_request"] = json!({ "number": 7, "branch": "eve:main", "base": "main" });
    let server = StandIn::start(move |_, _| ok(&json!({ "items": [tag, fork], "next": null }))).await;
    assert_eq!(server.troupe(&["pr", "checks", "main", "-R", "demo"]).await.code, 3);
}

#[tokio::test]
async fn cancelled_run_is_no_failure_for_exit_status() {
    let mut run = cli_support::run(&[("cancelled", 1)]);
    run["outcome"] = "cancelled".into();
    let server = StandIn::start(move |_, _| ok(&run)).await;
    assert_eq!(server.troupe(&["run", "view", RUN, "--exit-status"]).await.code, 0);
    assert_eq!(server.troupe(&["run", "view", RUN]).await.code, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn number_outside_a_checkout_has_its_released_exit_codes() {
    let project = Project::start(WORKFLOW).await;
    let folder = tempfile::tempdir().unwrap();
    for (name, code) in [("12", 3), ("#12", 2)] {
        let done = type_in(&project, folder.path(), &["run", "show", name].map(str::to_owned)).await;
        assert_eq!(done.code, code, "{name}");
        assert!(meets(&done, "not a checkout"), "{}", done.stderr);
    }
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn repository_wins_over_a_cache_of_its_name() {
    let project = Project::start(WORKFLOW).await;
    let node = &project.node;
    let checkout = project.clone_repo();
    node.add_repo("other").await;
    for (repo, key) in
        [("demo", "demo"), ("demo", "other"), ("demo", "npm"), ("demo", "cargo"), ("other", "a")]
    {
        crate::caches::keep(node, repo, "refs/heads/main", key).await;
    }
    let (_, limited) =
        node.post("/v1/tokens", json!({ "name": "ann", "right": "admin", "repos": ["demo"] })).await;

    for (token, word, expected) in [
        (node.token.as_str(), "other", "removed 1 cache of other\n"),
        (limited["token"].as_str().unwrap(), "npm", "removed 1 cache of demo\n"),
        (node.token.as_str(), "demo", "removed 3 caches of demo\n"),
    ] {
        let done = project.troupe_in(&checkout, token, &["cache", "remove", word]).await;
        assert_eq!(done.text(), expected, "{}", done.stderr);
    }
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn names_and_values_that_look_like_gh_keep_their_released_meaning() {
    let workflow = "name: '2027'
on: push
jobs: { test: { runs-on: linux, steps: [run: echo tool --json=all] } }";
    let project = Project::start(workflow).await;
    let (checkout, _) = push_main(&project).await;
    for (line, expected) in [
        ("logs --grep --json=all", "tool --json=all"),
        ("runs --workflow 2027", "succeeded"),
        ("runs --workflow 2027 --repo removed", "="),
    ] {
        let done = type_in(&project, &checkout, &split_commands(line)[0]).await;
        assert!(done.code == 0 && meets(&done, expected), "{line}: {}{}", done.text(), done.stderr);
    }
    project.node.stop().await;
}
