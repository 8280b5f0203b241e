//! The kinds of failures, and the retry for flaky tests, on a real node.

use serde_json::{Value, json};

use crate::openapi_support::Description;
use crate::project_support::{Project, assert_has, id};
use crate::web::Browser;

/// The file `message` makes the test fail in the first attempt. The file `lint` fails a step before it.
const WORKFLOW: &str = r#"
on: [push, pull_request]
jobs:
  test:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: test ! -s lint
      - run: |
          result=
          if [ -s message ] && [ "$GITHUB_RUN_ATTEMPT" = 1 ]; then result="<failure message='$(cat message)'/>"; fi
          echo "<testsuite><testcase name='gateway'>$result</testcase></testsuite>" > report.xml
          [ -z "$result" ]
"#;

async fn failure(project: &Project, run: &Value) -> Value {
    let path = format!("/v1/attempts/{}.0/1/failure", id(run));
    Description::of(&project.node).await.call(&project.node, "GET", &path, None).await.body
}

/// Returns the finished run of a pull request that leaves main at the commit of the run `from`, and changes one file.
async fn pull_request(project: &Project, number: u32, from: &Value, path: &str, text: &str) -> Value {
    let git = |words: &[&str]| fixtures::git(&project.git.repo(), words).unwrap();
    let branch = format!("change-{number}");
    git(&["checkout", "-qb", &branch, from["commit"].as_str().unwrap()]);
    let commit = project.git.commit(path, text).unwrap();
    git(&["update-ref", &format!("refs/pull/{number}/head"), &commit]);
    git(&["checkout", "-q", "main"]);
    let repo = json!({ "id": 1, "full_name": "team/demo" });
    let body = json!({ "action": "opened", "number": number, "pull_request": {
        "number": number, "title": "A change", "state": "open",
        "head": { "ref": branch, "sha": commit, "repo": repo },
        "base": { "ref": "main", "sha": from["commit"], "repo": repo },
    } });
    let (_, receipt) = project.node.event("pull_request", &branch, &body).await;
    project.finished(&project.node.runs_of(&receipt["delivery"]).await[0]).await
}

async fn configure(project: &Project, option: &str) {
    let done = project.troupe(&["repo", "add", "demo", option, "true"]).await;
    assert_eq!(done.code, 0, "{}", done.stderr);
}

#[tokio::test(flavor = "multi_thread")]
async fn known_flaky_test_is_marked_at_its_first_failure_and_retried_by_choice() {
    let project = Project::start(WORKFLOW).await;
    let main = project.push("message", "timed out").await;
    project.finished(project.troupe(&["run", "rerun", id(&main), "--failed"]).await.text().trim()).await;

    let marked = pull_request(&project, 1, &main, "words", "one").await;
    assert_eq!(marked["outcome"], "failed");
    let test = failure(&project, &marked).await["tests"][0].clone();
    assert_eq!(test["kind"]["name"], "flaky", "{test}");
    assert_eq!(test["flaky"], false);
    let mark = ["flaky: it both passed and failed on 1 commit"];
    assert_has(&project.troupe(&["logs", id(&marked), "--failed"]).await.text(), &mark);
    assert_has(&project.page(&format!("/runs/{}", id(&marked))).await, &mark);
    assert_has(&project.page(&format!("/jobs/{}.0", id(&marked))).await, &mark);
    assert_has(&project.page("/runs?branch=change-1").await, &["Known flaky test"]);

    configure(&project, "--retry-flaky").await;
    // A request without the setting keeps it.
    configure(&project, "--build-merge").await;
    let retried = pull_request(&project, 2, &main, "words", "two").await;
    assert_eq!(retried["outcome"], "succeeded", "{retried}");
    assert_eq!(retried["jobs"][0]["flaky_attempt"], 1);
    assert_has(&project.troupe(&["run", "show", id(&retried)]).await.text(), &["test was retried"]);
    assert_has(&project.page(&format!("/runs/{}", id(&retried))).await, &["test was retried"]);
    project.forge.wait_for_status(|told| told.description.ends_with("with a retry for flaky tests")).unwrap();

    // A retry would hide this fault, because it shows only in the first attempt.
    let faulty = pull_request(&project, 3, &main, "message", "wrong sum").await;
    assert_eq!(faulty["outcome"], "failed");
    assert_eq!(failure(&project, &faulty).await["tests"][0]["kind"]["name"], "new");
    assert!(!project.page("/runs?branch=change-3").await.contains("Known flaky test"));

    // This failure has the flake's message, but the change has touched what the test is named after.
    let near = pull_request(&project, 4, &main, "gateway.py", "race").await;
    assert_eq!(near["outcome"], "failed");
    assert_eq!(failure(&project, &near).await["tests"][0]["kind"]["missing"], "changed_code");
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failure_is_compared_with_the_commit_that_was_branched_from_or_merged() {
    let project = Project::start(WORKFLOW).await;
    let broken = project.push("message", "wrong sum").await;
    let still_broken = project.push("words", "one").await;
    let fixed = project.push("message", "").await;

    let stale = pull_request(&project, 1, &still_broken, "words", "two").await;
    let test = failure(&project, &stale).await["tests"][0].clone();
    assert_eq!(test["kind"]["name"], "base", "{test}");
    assert_eq!(test["kind"]["base_commit"], still_broken["commit"]);
    assert_eq!(test["kind"]["failing_since"], broken["commit"]);
    assert_eq!(test["base"], json!({ "branch": "main", "failing_since": null, "may_be_older": false }));

    configure(&project, "--build-merge").await;
    let unlinted = project.push("lint", "wrong").await;
    assert_eq!(failure(&project, &unlinted).await["kind"]["name"], "new");
    let merged = pull_request(&project, 2, &fixed, "words", "three").await;
    assert_eq!(failure(&project, &merged).await["kind"]["failing_since"], unlinted["commit"]);
    assert_has(
        &project.troupe(&["logs", id(&merged), "--failed"]).await.text(),
        &["also fails on main, since"],
    );

    project.git.commit("unbuilt", "").unwrap();
    let unknown = pull_request(&project, 3, &fixed, "words", "four").await;
    assert_eq!(failure(&project, &unknown).await["kind"]["missing"], "base_run");
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn verdict_stands_in_for_a_base_whose_run_was_skipped_or_deleted() {
    let filtered = "{ push: { paths: [message] }, pull_request: {} }";
    let project = Project::start(&WORKFLOW.replace("[push, pull_request]", filtered)).await;
    let push = async |path: &str, text: &str| {
        let before = project.git.head().unwrap();
        let commit = project.git.commit(path, text).unwrap();
        let body = json!({ "ref": "refs/heads/main", "before": before, "after": commit });
        let (_, receipt) = project.node.event("push", &commit, &body).await;
        let runs = project.node.runs_of(&receipt["delivery"]).await;
        match runs.first() {
            Some(run) => project.finished(run).await,
            None => json!({ "commit": commit }),
        }
    };
    let kind = async |run: &Value| failure(&project, run).await["tests"][0]["kind"].clone();
    let delete = async |run: &Value| {
        assert_eq!(project.troupe(&["run", "delete", id(run), "--yes"]).await.code, 0);
    };
    let green = push("message", "").await;
    let broken = push("message", "wrong sum").await;
    let still_broken = push("message", "wrong sum 2").await;
    let skipped = push("words", "one").await;
    assert_eq!(skipped["id"], Value::Null);

    let harmless = pull_request(&project, 1, &skipped, "words", "two").await;
    let carried = kind(&harmless).await;
    assert_eq!(carried["name"], "base", "{carried}");
    assert_eq!(carried["base_commit"], still_broken["commit"]);
    assert_eq!(carried["may_be_older"], false);

    delete(&broken).await;
    assert_eq!(kind(&harmless).await["may_be_older"], true);
    let unknown = kind(&still_broken).await;
    assert_eq!(unknown["missing"], "removed_run", "{unknown}");
    let since = format!("since {:.7}", broken["commit"].as_str().unwrap());
    assert_has(unknown["description"].as_str().unwrap(), &[&since]);

    delete(&green).await;
    let faulty = pull_request(&project, 2, &green, "message", "wrong sum").await;
    assert_eq!(kind(&faulty).await["name"], "new");
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_checkout_and_job_that_never_started_have_an_unknown_origin() {
    let workflow = "
on: push
jobs:
  fetch:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
        with: { ref: nowhere }
  unstarted:
    needs: fetch
    if: always() && fromJSON(needs.fetch.result)
    runs-on: linux
    steps:
      - run: exit 0
";
    let project = Project::start(workflow).await;
    let run = project.push("words", "one").await;
    assert_eq!(run["jobs"][1]["attempts"], 0, "{run}");
    let kinds = ["origin unknown: a checkout is not compared", "origin unknown: no step has failed"];
    assert_has(&project.troupe(&["logs", id(&run), "--failed"]).await.text(), &kinds);
    assert_has(&project.page(&format!("/runs/{}", id(&run))).await, &kinds);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_page_turns_retries_on_and_off() {
    let project = Project::start(WORKFLOW).await;
    let browser = Browser::with_token(&project.node, &project.node.token).await;
    for (value, is_on) in [("on", true), ("", false)] {
        let fields = format!("retry_flaky={value}&enabled=on");
        browser.submit("/settings/demo?form=options&name=Runs", &fields).await;
        assert_eq!(project.node.get("/v1/repos/demo").await.1["retry_flaky"], is_on);
    }
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn job_that_deploys_without_an_environment_gets_no_retry_for_a_flaky_test() {
    let project = Project::start(&WORKFLOW.replace("test ! -s lint", "echo kubectl apply")).await;
    configure(&project, "--retry-flaky").await;
    let main = project.push("message", "timed out").await;
    project.finished(project.troupe(&["run", "rerun", id(&main), "--failed"]).await.text().trim()).await;

    let flaked = pull_request(&project, 1, &main, "words", "one").await;
    assert_eq!(json!([flaked["outcome"], flaked["jobs"][0]["flaky_retry_unsafe"]]), json!(["failed", true]));
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failure_of_a_workflow_that_the_change_has_added_is_new() {
    let failing =
        |event| format!("on: {event}\njobs: {{ test: {{ runs-on: linux, steps: [run: exit 1] }} }}");
    let project =
        Project::start("on: workflow_dispatch\njobs: { test: { runs-on: linux, steps: [run: ls] } }").await;
    let before = project.git.commit(".github/workflows/old.yml", &failing("pull_request")).unwrap();
    let base = json!({ "commit": before });
    let kind = async |run: &Value| failure(&project, run).await["kind"]["description"].to_string();

    assert_has(&kind(&pull_request(&project, 1, &base, "words", "one").await).await, &["origin unknown"]);

    fixtures::git(&project.git.repo(), &["rm", "-q", ".github/workflows/old.yml"]).unwrap();
    let before = project.git.commit("words", "two").unwrap();
    let base = json!({ "commit": before });
    let added = pull_request(&project, 2, &base, ".github/workflows/a.yml", &failing("pull_request")).await;
    assert_has(&kind(&added).await, &["new: this change has added the workflow"]);

    let after = project.git.commit(".github/workflows/b.yml", &failing("push")).unwrap();
    let push = json!({ "ref": "refs/heads/main", "before": before, "after": after });
    let (_, receipt) = project.node.event("push", &after, &push).await;
    let pushed = project.finished(&project.node.runs_of(&receipt["delivery"]).await[0]).await;
    assert_has(&kind(&pushed).await, &["new: this change has added the workflow"]);

    let rename = ["mv", ".github/workflows/b.yml", ".github/workflows/c.yml"];
    fixtures::git(&project.git.repo(), &rename).unwrap();
    let renamed = project.git.commit("words", "three").unwrap();
    let push = json!({ "ref": "refs/heads/main", "before": after, "after": renamed });
    let (_, receipt) = project.node.event("push", &renamed, &push).await;
    let pushed = project.finished(&project.node.runs_of(&receipt["delivery"]).await[0]).await;
    assert_has(&kind(&pushed).await, &["origin unknown"]);
    project.node.stop().await;
}
