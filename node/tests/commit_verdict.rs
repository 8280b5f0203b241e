//! `troupe run watch` without a run ends with the verdict of the commit that is checked out.

use serde_json::json;

use crate::cli_support;
use crate::project_support::{Project, assert_has};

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
    ] {
        let done = project.troupe_in(&checkout, &project.node.token, &Vec::from_iter(line.split(' '))).await;
        let said = done.text() + &done.stderr;
        assert!(done.code == code && said.contains(words), "{line}: {} {said}", done.code);
    }
    project.node.stop().await;
}
