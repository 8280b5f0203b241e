//! Names, reruns, filters and watching.

use fixtures::git;
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, BufReader};

use super::shell::{Shell, assert_has};
use crate::cli_support::{JOB, RUN, StandIn, command, finish, ok, troupe};

const WORKFLOW: &str = "
on:
  push:
  workflow_dispatch:
    inputs:
      level: { type: choice, options: [low, high], default: low, description: How much }
jobs:
  build:
    runs-on: linux
    strategy: { matrix: { size: [small, large] } }
    steps: [{ run: 'echo built ${{ matrix.size }}' }]
  test:
    name: Checks
    needs: build
    runs-on: linux
    steps: [{ run: 'echo broken; exit 1' }]
";

#[tokio::test(flavor = "multi_thread")]
async fn runs_and_jobs_are_named_in_every_form_and_rerun() {
    let shell = Shell::start().await;
    let server = shell.add_demo(WORKFLOW).await;
    let id = shell.push(&server).await.remove(0);
    shell.run("run watch demo#1", 1).await;
    let page = shell.node.url(&format!("/runs/{id}"));
    assert_has(&shell.run(&format!("run show {}", id[..8].to_lowercase()), 1).await.text(), &[&page]);
    for job in ["demo#1/test", "demo#1/checks/1", "demo#1.1/1", &format!("{page} --job Checks")] {
        assert_eq!(shell.run(&format!("logs {job}"), 0).await.text(), "broken\n");
    }
    assert_has(&shell.run("logs demo#1/test/2", 3).await.stderr, &["no attempt", "--steps"]);
    assert_has(&shell.run("logs demo#1/tset", 3).await.stderr, &["test: failed", "troupe run show demo#1"]);
    assert_has(&shell.run("run show demo#9", 3).await.stderr, &["troupe runs --repo demo"]);
    assert_has(&shell.run("run cancel demo#1/test", 2).await.stderr, &["whole run"]);
    assert_has(&shell.run("job approve demo#1", 2).await.stderr, &["--job NAME", "test: failed"]);

    let link = shell.run("ui demo#1", 0).await.text();
    assert!(
        link.starts_with(&shell.node.url("/sign-in/")) && link.ends_with(&format!("?next=/runs/{id}\n")),
        "{link}"
    );

    let second = shell.run("run rerun demo#1 --failed", 0).await.text();
    shell.run(&format!("run watch {second}"), 1).await;
    for line in ["logs demo#2/build", "logs demo#2/build --follow"] {
        let reused = shell.run(line, 0).await;
        assert_eq!(reused.text(), "  $ echo built small\nbuilt small\n  $ echo built large\nbuilt large\n");
        assert_has(&reused.stderr, &[&format!("the output of {id}.")]);
    }
    assert_has(&shell.run("run show 0", 2).await.stderr, &[&id, second.trim(), "demo#2"]);

    for (jobs, is_reused) in [("--job test", true), ("--job build", false)] {
        let run = shell.run(&format!("run rerun demo#1 {jobs}"), 0).await.text();
        shell.run(&format!("run watch {run}"), 1).await;
        assert_eq!(shell.run(&format!("run show {run}"), 1).await.text().contains("reused from"), is_reused);
    }
    shell.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_filter_runs_and_describe_workflows() {
    let shell = Shell::start().await;
    let server = shell.add_demo(&WORKFLOW.replace("linux", "nowhere")).await;
    let id = shell.push(&server).await.remove(0);
    let head = server.head().unwrap();
    shell.run("submit true --label nowhere", 0).await;
    let commit = format!("--commit {}", &head[..7]);
    for filter in
        ["--branch main", "--event push", "--sender eve", "--workflow ci.yml", "--search MAIN", &commit]
    {
        let list = shell.run(&format!("run list {filter}"), 0).await.text();
        assert_eq!(list.lines().skip(1).map(|row| &row[..26]).collect::<Vec<_>>(), [&id], "{filter}");
    }
    assert_has(
        &shell.run("workflow list demo", 0).await.text(),
        &["workflow_dispatch", "low|high", "How much"],
    );
    assert_has(&shell.run("workflow list other", 3).await.stderr, &["troupe repo list"]);
    assert_eq!(shell.run("repo list --json", 0).await.json()["items"][0]["public_badges"], true);
    shell.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_follows_all_runs_of_the_checkout() {
    let workflow =
        |script| format!("on: push\njobs: {{ a: {{ runs-on: linux, steps: [{{ run: {script} }}] }} }}");
    let shell = Shell::start().await;
    let server = shell.add_demo(&workflow("exit 1")).await;
    server.commit(".github/workflows/docs.yml", &workflow("exit 0")).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let watch = |wait| {
        let mut command = command(&[&shell.node.url("")], &shell.token, &["run", "watch", "--wait", wait]);
        command.current_dir(&dir).env("GIT_CEILING_DIRECTORIES", std::env::temp_dir()).spawn().unwrap()
    };
    let fails = async |wait, code, words| {
        let done = finish(watch(wait)).await;
        assert_has(&done.stderr, &[words]);
        assert_eq!(done.code, code);
    };
    fails("1h", 2, "use a git checkout").await;
    git(dir.path(), &["clone", "-q", &server.url(), "."]).unwrap();
    fails("0", 3, "no run for commit").await;

    let mut waiting = watch("1h");
    let mut line = String::new();
    BufReader::new(waiting.stderr.as_mut().unwrap()).read_line(&mut line).await.unwrap();
    assert_has(&line, &["waiting for a run of commit"]);
    let ids = shell.push(&server).await;
    let done = finish(waiting).await;
    assert_has(&done.text(), &[&ids[0], &ids[1], " failed\n", " succeeded\n"]);
    assert_eq!(done.code, 1);

    git(dir.path(), &["commit", "-q", "--allow-empty", "-m", "local"]).unwrap();
    fails("1h", 3, "is not pushed").await;
    shell.node.stop().await;
}

#[tokio::test]
async fn full_ids_need_no_search() {
    let server = StandIn::start(|_, _| ok(&json!({}))).await;
    let elsewhere = format!("http://127.0.0.1:1/runs/{RUN}");
    for args in [["run", "pause", RUN], ["run", "resume", &elsewhere], ["job", "reject", JOB]] {
        assert_eq!(server.troupe(&args).await.code, 0);
    }
    assert_eq!(server.asked("").len(), 3);
}

#[tokio::test]
async fn usage_does_not_demand_global_options() {
    let done = troupe(&["127.0.0.1:1"], "token", &["run", "approve", "--json"]).await;
    assert_has(&done.stderr, &["Usage: troupe run approve [OPTIONS] <RUN>\n"]);
    assert_eq!(done.code, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn cancel_names_the_jobs_that_run_on() {
    let shell = Shell::start().await;
    let job = "runs-on: nowhere, steps: [{ run: x }]";
    let workflow = format!("on: push\njobs:\n  a: {{ {job} }}\n  clean: {{ needs: a, if: always(), {job} }}");
    shell.push(&shell.add_demo(&workflow).await).await;
    assert_has(&shell.run("run cancel demo#1", 0).await.text(), &["allow it: clean", "--force"]);
    shell.run("run cancel demo#1 --force", 0).await;
    shell.run("run watch demo#1", 1).await;
    shell.node.stop().await;
}
