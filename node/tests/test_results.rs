//! Test reports, the history of failed tests, and a repository's statistics, on a real node.

use serde_json::{Value, json};

use crate::openapi_support::Description;
use crate::project_support::{Project, assert_has, id};

/// The file `failing` names the tests that fail. `flaky` fails once.
const WORKFLOW: &str = r#"
on: push
jobs:
  test:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - env: { KEY: "${{ secrets.KEY }}" }
        run: |
          mkdir -p out node_modules; status=0
          echo '<testsuite><testcase name="dependency"/></testsuite>' > node_modules/junit.xml
          echo '<testsuite><testcase name="cached"/></testsuite>' > old.xml; touch -d yesterday old.xml
          { echo '<testsuite><testcase name="slow" time="2.5"/>'
            for name in a b flaky; do
              if grep -qw $name failing && { [ $name != flaky ] || mkdir $SHARED/once; }; then
                echo "<testcase name='$name'><failure message='wrong $KEY'>at src/$name.js:7</failure></testcase>"; status=1
              else echo "<testcase name='$name'/>"; fi
            done
            echo '</testsuite>'; } > out/any.xml
          exit $status
"#;

async fn failed_tests(project: &Project, run: &Value) -> Vec<Value> {
    let path = format!("/v1/attempts/{}.0/1/failure", id(run));
    let failure = Description::of(&project.node).await.call(&project.node, "GET", &path, None).await.body;
    failure["tests"].as_array().unwrap().clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn report_is_found_and_says_which_failures_are_new() {
    let project = Project::start(WORKFLOW).await;
    project.node.put("/v1/repos/demo/secrets/KEY", json!({ "value": "s3cret-value" })).await;
    project.git.commit("fixture.xml", "<testsuite><testcase name='checked in'/></testsuite>").unwrap();
    let green = project.push("failing", "").await;
    let counts = json!({ "failed": 0, "flaky": 0, "passed": 4, "skipped": 0, "first_failed": null });
    assert_eq!(green["jobs"][0]["tests"], counts);
    let broken = project.push("failing", "a").await;
    project.push("other", "").await;
    fixtures::git(&project.git.repo(), &["checkout", "-qb", "topic"]).unwrap();
    // The server's HEAD names the default branch.
    let commit = project.git.commit("failing", "a b").unwrap();
    fixtures::git(&project.git.repo(), &["checkout", "-q", "main"]).unwrap();
    let (_, receipt) =
        project.node.event("push", "t", &json!({ "ref": "refs/heads/topic", "after": commit })).await;
    let topic = project.finished(&project.node.runs_of(&receipt["delivery"]).await[0]).await;

    let [b, a] = &failed_tests(&project, &topic).await[..] else { panic!("{topic}") };
    assert_eq!((&a["message"], &a["file"], &a["line"]), (&json!("wrong ***"), &json!("src/a.js"), &json!(7)));
    assert_eq!(
        a["base"],
        json!({ "branch": "main", "failing_since": broken["commit"], "may_be_older": false })
    );
    assert_eq!(
        (&b["base"]["branch"], &b["base"]["failing_since"], &b["flaky"]),
        (&json!("main"), &Value::Null, &json!(false))
    );
    let history = ["also fails on main, since", "new: it did not fail on main", "wrong ***"];
    assert_has(
        &project.page(&format!("/runs/{}", id(&topic))).await,
        &[&history[..], &["2 failed, 2 passed"]].concat(),
    );
    assert_has(&project.troupe(&["logs", id(&topic), "--failed"]).await.text(), &history);
    assert_has(&project.final_statuses(4)[3].description, &["test; first failed test: a"]);
    let (_, files) = project.node.get(&format!("/v1/attempts/{}.0/1/artifacts", id(&topic))).await;
    assert_eq!(files["items"], json!([]));
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn test_that_passes_in_a_rerun_is_flaky() {
    let project = Project::start(WORKFLOW).await;
    project.push("failing", "").await;
    let first = project.push("failing", "a flaky").await;
    project.finished(project.troupe(&["run", "rerun", id(&first)]).await.text().trim()).await;
    let flaky =
        Vec::from_iter(failed_tests(&project, &first).await.into_iter().map(|test| test["flaky"].clone()));
    assert_eq!(flaky, [false, true]);

    let node = &project.node;
    let all = Description::of(node).await.call(node, "GET", "/v1/tests/demo", None).await.body;
    assert_eq!(all["flaky"], json!([{ "name": "flaky", "commits": 1, "job": "test", "run": first["id"] }]));
    assert_eq!(all["slowest"], json!([{ "name": "slow", "millis": 2500, "job": "test" }]));
    assert_eq!((all["workflows"][0]["millis"].as_array().unwrap().len(), &all["unread"]), (1, &json!(0)));
    assert_has(&project.page("/tests/demo").await, &["Flakiest tests", "2.5 s", "Workflow times"]);
    let printed = project.troupe_in(&project.clone_repo(), &node.token, &["tests"]).await;
    assert_has(&printed.text(), &["flaky", "2.5 s", "ci.yml"]);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_reports_only_warn_and_the_log_names_tests_without_one() {
    let project = Project::start(
        r#"
on: push
jobs:
  damaged:
    runs-on: linux
    steps:
      - run: |
          echo '<testsuite><testcase name="a"/><testcase na' > cut.xml
          echo '<testsuite>' > huge.xml; truncate -s 65M huge.xml
  named:
    runs-on: linux
    x-troupe: { test-reports: [out/*.xml] }
    steps:
      - run: echo '<testsuite><testcase name="a"/></testsuite>' > elsewhere.xml
  off:
    runs-on: linux
    x-troupe: { test-reports: false }
    steps:
      - run: echo '<testsuite><testcase name="a"/></testsuite>' > junit.xml
  plain:
    runs-on: linux
    steps:
      - run: "echo '--- FAIL: TestSum (0.00s)'; exit 1"
"#,
    )
    .await;
    let run = project.push("file", "").await;
    let jobs = run["jobs"].as_array().unwrap();
    assert!(jobs[..3].iter().all(|job| job["outcome"] == "succeeded"), "{run}");
    assert_eq!((&jobs[1]["tests"], &jobs[2]["tests"]), (&Value::Null, &Value::Null));
    assert_eq!(
        (&jobs[3]["tests"]["first_failed"], &jobs[3]["tests"]["passed"]),
        (&json!("TestSum"), &Value::Null)
    );
    assert_eq!(run["annotations"].as_array().unwrap().len(), 3, "{run}");
    assert_has(&run["annotations"].to_string(), &["cut.xml", "larger than 64 MiB", "no file matches"]);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn report_with_an_invalid_byte_warns_and_is_still_complete() {
    let workflow =
        WORKFLOW.replace("echo '</testsuite>'", r"printf '<system-out>caf\351.</system-out></testsuite>'");
    let project = Project::start(&workflow).await;
    let first = project.push("failing", "a flaky").await;
    assert_has(&first["annotations"].to_string(), &["any.xml", "invalid bytes"]);

    // The rerun fails too, so only a complete report proves that a test has passed in it.
    project.finished(project.troupe(&["run", "rerun", id(&first)]).await.text().trim()).await;
    assert_eq!(failed_tests(&project, &first).await[1]["flaky"], true);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn report_of_an_earlier_step_does_not_hide_the_error_of_the_failed_one() {
    let project = Project::start(
        r#"
on: push
jobs:
  test:
    runs-on: linux
    strategy: { fail-fast: false, matrix: { last: ["ImportError: no deploy", "tests have failed"] } }
    steps:
      - run: |
          echo '<testsuite><testcase name="optional"><failure/></testcase></testsuite>' > r.xml
          touch -d '1 second ago' r.xml
      - run: echo '${{ matrix.last }}'; exit 1
"#,
    )
    .await;
    let run = project.push("file", "").await;
    let members = Vec::from_iter(run["jobs"].as_array().unwrap().iter().filter(|job| job["form"] != "group"));
    let named = Vec::from_iter(members.iter().map(|job| &job["tests"]["first_failed"]));
    assert_eq!(named, [&Value::Null, &json!("optional")]);
    let logs = ["logs", members[0]["id"].as_str().unwrap(), "--failed"];
    let printed = project.troupe_in(&project.clone_repo(), &project.node.token, &logs).await.text();
    let (cause, later) = printed.split_once("failed in an earlier step: ").unwrap();
    assert!(cause.contains("| ImportError: no deploy") && later.starts_with("optional"), "{printed}");
    let page = project.page(&format!("/runs/{}", run["id"].as_str().unwrap())).await;
    assert_has(&page, &["1 failed test in earlier steps"]);
    project.node.stop().await;
}
