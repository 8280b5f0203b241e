//! `troupe run watch` without a run ends with the verdict of the commit that is checked out.

use job_context::run_api::{self, RunAnswer, RunRequest};
use serde_json::json;

use crate::cli_support;
use crate::openapi_support::Description;
use crate::project_support::{Project, assert_has, id};

#[tokio::test(flavor = "multi_thread")]
async fn skipped_run_passes() {
    let project = Project::start(
        "on: push\njobs: {a: {runs-on: linux, if: github.ref_type == 'tag', steps: [run: 'true']}}",
    )
    .await;
    assert_eq!(project.push("a", "").await["outcome"], "skipped");
    let watched = project.troupe_in(&project.clone_repo(), &project.node.token, &["run", "watch"]).await;
    assert_eq!(watched.code, 0, "{}", watched.stderr);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn run_that_follows_counts_too() {
    let first = "name: first\non: push\njobs: {a: {runs-on: linux, steps: [run: 'until [ -e $SHARED/go ]; do sleep 0.05; done']}}";
    let second = "name: second\non: {workflow_run: {workflows: [first], types: [completed]}}\njobs: {b: {runs-on: linux, steps: [run: exit 1]}}";
    let project = Project::start(first).await;
    let commit = project.git.commit(".github/workflows/second.yml", second).unwrap();
    project.node.event("push", "1", &json!({ "ref": "refs/heads/main", "after": commit })).await;
    project.node.run_until(|run| run["jobs"][0]["state"] == "running").await;
    let mut command = cli_support::command(&[&project.node.url("")], &project.node.token, &["run", "watch"]);
    let mut watch = command.current_dir(project.clone_repo()).spawn().unwrap();
    tokio::io::AsyncReadExt::read_u8(watch.stdout.as_mut().unwrap()).await.unwrap();
    std::fs::write(project.dir.path().join("go"), "").unwrap();
    let watched = cli_support::finish(watch).await;
    assert_eq!(watched.code, 1, "{}", watched.stderr);
    assert_has(&watched.stderr, &["did not succeed: demo#2 second"]);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failure_outlives_its_run_and_a_skipped_push() {
    let project = Project::start(
        "on: {push: {paths-ignore: [NOTES]}}\njobs: {a: {runs-on: linux, steps: [run: exit 1]}}",
    )
    .await;
    let run = project.push("a", "").await;
    let checkout = project.clone_repo();
    project.node.until_runs_are_at_rest().await;
    assert_eq!(project.troupe(&["run", "delete", id(&run), "--yes"]).await.code, 0);
    let watched = project.troupe_in(&checkout, &project.node.token, &["run", "watch"]).await;
    assert_eq!(watched.code, 1, "{}", watched.stderr);
    assert_has(&watched.stderr, &["did not succeed: demo#1", "(removed)"]);

    let commit = project.git.commit("NOTES", "").unwrap();
    let push = json!({ "ref": "refs/heads/main", "before": run["commit"], "after": commit });
    let (_, receipt) = project.node.event("push", "notes", &push).await;
    assert!(project.node.runs_of(&receipt["delivery"]).await.is_empty());
    fixtures::git(&checkout, &["pull", "-q", "--ff-only"]).unwrap();
    let watched = project.troupe_in(&checkout, &project.node.token, &["run", "watch", "--wait", "1"]).await;
    assert_eq!(watched.code, 3, "{}", watched.stderr);
    let switched = project.troupe(&["repo", "add", "demo", "--combined-status", "true"]).await;
    assert_eq!(switched.code, 0, "{}", switched.stderr);
    let watched = project.troupe_in(&checkout, &project.node.token, &["run", "watch"]).await;
    assert_eq!(watched.code, 1, "{}", watched.stderr);
    assert_has(&watched.stderr, &["did not succeed: demo#1", " of commit "]);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn filter_of_a_corrected_workflow_sees_what_has_changed_while_it_was_invalid() {
    let project = Project::start("on: [push").await;
    let invalid = project.push("source", "").await;
    assert_eq!(invalid["outcome"], "failed");
    let mut before = invalid["commit"].clone();
    let workflow = "on: {push: {paths: [source]}}\njobs: {a: {runs-on: linux, steps: [run: 'true']}}";
    let file = ".github/workflows/ci.yml";
    // Each push has its file, its text, a part of its run if it gets one, and its verdict.
    for (path, text, shown, state) in [
        (file, workflow, Some("path filters were ignored"), "success"),
        (file, "on: [push", Some("failed"), "failure"),
        (file, workflow, None, "success"),
        (file, "on: [push", Some("failed"), "failure"),
        ("source", "new", Some("failed"), "failure"),
        (file, workflow, Some("path filters saw all changes since"), "success"),
        ("NOTES", "", None, "success"),
    ] {
        let commit = project.git.commit(path, text).unwrap();
        let push = json!({ "ref": "refs/heads/main", "before": before, "after": commit });
        let (_, receipt) = project.node.event("push", &commit, &push).await;
        let runs = project.node.runs_of(&receipt["delivery"]).await;
        assert_eq!(runs.len(), usize::from(shown.is_some()), "{path}: {text}");
        if let Some(shown) = shown {
            assert_has(&project.finished(&runs[0]).await.to_string(), &[shown]);
        }
        assert_eq!(project.node.get(&format!("/v1/verdicts/demo/{commit}")).await.1["state"], state);
        before = json!(commit);
    }
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn run_that_skips_a_failed_job_is_listed_as_successful_but_leaves_the_verdict_red() {
    let workflow = "on: {pull_request: {types: [opened, labeled]}}
jobs:
  test: {if: github.event.action == 'opened', runs-on: linux, steps: [run: exit 1]}
  greet: {runs-on: linux, steps: [run: 'true']}";
    let project = Project::start(workflow).await;
    let commit = project.git.commit("a", "").unwrap();
    fixtures::git(&project.git.repo(), &["update-ref", "refs/pull/7/head", &commit]).unwrap();
    let mut runs = Vec::new();
    for (action, outcome) in [("opened", "failed"), ("labeled", "succeeded")] {
        let side =
            |name| json!({ "ref": name, "sha": commit, "repo": { "id": 1, "full_name": "team/demo" } });
        let request = json!({ "number": 7, "head": side("topic"), "base": side("main") });
        let body = json!({ "action": action, "number": 7, "pull_request": request });
        let (_, receipt) = project.node.event("pull_request", action, &body).await;
        let run = project.finished(&project.node.runs_of(&receipt["delivery"]).await[0]).await;
        assert_eq!(run["outcome"], outcome);
        runs.push(id(&run).parse::<domain::RunId>().unwrap());
    }
    assert_eq!(project.troupe(&["run", "delete", "demo#1", "--yes"]).await.code, 0);
    let state = project.node.state_with_run(runs[1]).await;
    assert_eq!(project.node.get(&format!("/v1/verdicts/demo/{commit}")).await.1["state"], "failure");
    for (status, number) in [("success", 2), ("failure", 1)] {
        let list = ask(&state, runs[1], "runs", &format!("status={status}&head_sha={commit}"));
        assert!(list["total_count"] == 1 && list["workflow_runs"][0]["run_number"] == number, "{list}");
    }
    project.node.stop().await;
}

fn ask(
    state: &cluster_state::ClusterState,
    reader: domain::RunId,
    path: &str,
    query: &str,
) -> serde_json::Value {
    let request = RunRequest {
        method: "GET".to_owned(),
        api_url: String::new(),
        path: format!("/repos/demo/actions/{path}"),
        query: query.to_owned(),
    };
    let answer = run_api::answer(state, reader, &request, "");
    let RunAnswer::Json { body, .. } = &answer else { panic!("{answer:?}") };
    serde_json::from_str(body).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_failure_stays_the_latest_run_of_its_branch_until_that_passes() {
    let project =
        Project::start("on: push\njobs: {a: {runs-on: linux, steps: [run: 'test $GITHUB_RUN_NUMBER != 2']}}")
            .await;
    let reader = id(&project.push("a", "").await).parse::<domain::RunId>().unwrap();
    let failed = project.push("b", "").await;
    project.node.until_runs_are_at_rest().await;
    assert_eq!(project.troupe(&["run", "delete", id(&failed), "--yes"]).await.code, 0);

    let state = project.node.state_with_run(reader).await;
    let list = ask(&state, reader, "workflows/ci.yml/runs", "branch=main");
    let [latest, earlier] = [0, 1].map(|place: usize| &list["workflow_runs"][place]);
    assert!(latest["conclusion"] == "failure" && latest["head_sha"] == failed["commit"], "{list}");
    assert!(latest.as_object().unwrap().keys().eq(earlier.as_object().unwrap().keys()), "{list}");
    assert_eq!(ask(&state, reader, &format!("runs/{}", latest["id"]), ""), *latest);
    assert_eq!(ask(&state, reader, "runs", "branch=other")["total_count"], 0);

    let reader = id(&project.push("c", "").await).parse::<domain::RunId>().unwrap();
    let state = project.node.state_with_run(reader).await;
    let of_commit = format!("head_sha={}", failed["commit"].as_str().unwrap());
    assert_eq!(ask(&state, reader, "runs", "status=failure")["total_count"], 0);
    assert_eq!(ask(&state, reader, "runs", &of_commit)["workflow_runs"][0], *latest);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn verdict_is_as_public_as_its_repository() {
    let project = Project::start("on: push\njobs: {a: {runs-on: linux, steps: [run: 'true']}}").await;
    let node = &project.node;
    let run = project.push("a", "").await;
    let path = format!("/v1/verdicts/demo/{}", run["commit"].as_str().unwrap().to_uppercase());
    let verdict = Description::of(node).await.call(node, "GET", &path, None).await.body;
    assert_eq!(verdict["state"], "success", "{verdict}");
    assert_eq!(verdict["workflows"][0]["run"]["id"], run["id"]);
    for (public, status) in [(false, 401), (true, 200)] {
        assert_eq!(node.put("/v1/visibility/demo", json!({ "public": public })).await.0, 200);
        assert_eq!(node.http.get(node.url(&path)).send().await.unwrap().status().as_u16(), status);
    }
    let (_, unknown) = node.get(&format!("/v1/verdicts/demo/{}", "a".repeat(64))).await;
    assert_eq!(unknown["state"], "pending");
    assert_eq!(unknown["gaps"][0]["code"], "no_event");
    assert_eq!(node.get("/v1/verdicts/demo/abc1234").await.1["field"], "commit");
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fail_fast_stops_at_a_failure_in_any_run() {
    let project = Project::start("on: push\njobs: {a: {runs-on: linux, steps: [run: sleep 600]}}").await;
    let gate = project.dir.path().join("go");
    let second = format!(
        "on: push
jobs:
  lint: {{runs-on: linux, steps: [run: 'until [ -e {} ]; do sleep 0.05; done; exit 1']}}
  report: {{needs: lint, if: always(), runs-on: linux, steps: [run: sleep 600]}}",
        gate.display()
    );
    let commit = project.git.commit(".github/workflows/second.yml", &second).unwrap();
    let (_, receipt) =
        project.node.event("push", "1", &json!({ "ref": "refs/heads/main", "after": commit })).await;
    let runs = project.node.runs_of(&receipt["delivery"]).await;
    let mut command =
        cli_support::command(&[&project.node.url("")], &project.node.token, &["run", "watch", "--fail-fast"]);
    let mut watch = command.current_dir(project.clone_repo()).spawn().unwrap();
    tokio::io::AsyncReadExt::read_u8(watch.stdout.as_mut().unwrap()).await.unwrap();
    std::fs::write(gate, "").unwrap();
    let mut ended = vec![cli_support::finish(watch).await];
    for name in ["demo#2", receipt["delivery"].as_str().unwrap()] {
        ended.push(project.troupe(&["run", "watch", name, "--fail-fast"]).await);
    }
    for watched in ended {
        assert_eq!(watched.code, 1, "{}", watched.stderr);
        assert_has(&watched.text(), &[&format!("run {} failing", runs[1])]);
    }
    assert_has(&project.page(&format!("/runs/{}", runs[1])).await, &["Failing", "can no longer succeed"]);
    for (run, failing) in runs.iter().zip([false, true]) {
        let (_, view) = project.node.get(&format!("/v1/runs/{run}")).await;
        assert!(view["outcome"].is_null() && view["failing"] == failing, "{view}");
        assert_eq!(project.troupe(&["run", "cancel", run, "--force"]).await.code, 0);
        project.finished(run).await;
    }
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_in_a_checkout_need_no_repository() {
    let project =
        Project::start("on: push\njobs: {a: {runs-on: linux, environment: preview, steps: [run: 'true']}}")
            .await;
    project.push("a", "").await;
    let checkout = project.clone_repo();
    std::fs::write(checkout.join("value"), "a long value").unwrap();
    for (line, code, words) in [
        ("secret set KEY --from-file value --ref main", 0, "KEY of demo is stored"),
        ("secret show key", 0, "main"),
        ("secret show OTHER", 3, "OTHER"),
        ("variable set COLOUR red", 0, "COLOUR of demo is stored"),
        ("variable set demo COLOUR", 2, "VALUE"),
        ("variable set demo COLOUR blue", 0, "has a new value"),
        ("variable get COLOUR", 0, "blue"),
        ("environment set production --approval", 0, "production of demo"),
        ("environment list", 0, "no rules: preview"),
        ("workflow show ci.yml", 0, "push"),
        ("repo view", 0, "team/demo"),
        ("repo edit --retry-flaky true", 0, "demo"),
        ("repo add --anonymous", 2, "<NAME>"),
    ] {
        let done = project.troupe_in(&checkout, &project.node.token, &Vec::from_iter(line.split(' '))).await;
        let said = done.text() + &done.stderr;
        assert!(done.code == code && said.contains(words), "{line}: {} {said}", done.code);
    }
    project.node.stop().await;
}
