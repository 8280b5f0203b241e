//! Tests what the API, the command line and the pages say of a failed run on a real node.

use fixtures::GitServer;
use serde_json::json;

use crate::cli_support::{self, Done};
use crate::openapi_support::Description;
use crate::support::{Alone, SECRET};

const WORKFLOW: &str = r#"
on: push
jobs:
  optional:
    runs-on: linux
    continue-on-error: true
    steps:
      - run: exit 1
  format:
    runs-on: linux
    steps:
      - { name: Check formatting, run: test 1 = 2 }
  test:
    runs-on: linux
    steps:
      - run: "echo 'FAIL: test_of_another_step (a.B.test_of_another_step)'"
      - name: Test
        run: |
          echo 'ValueError: a passing test logs this'; seq 60000
          printf '%s\n' 'FAIL: test_<total> is no name' 'FAIL: test_total (a.T.test_total) [<b>]' \
            '  File "src/a.py", line 7, in test_total' 'AssertionError: 140 != 135' 'Ran 42 tests'
          exit 1
"#;

struct FailedRun {
    node: Alone,
    id: String,
    token: String,
}

impl FailedRun {
    async fn new() -> Self {
        let git = GitServer::start(WORKFLOW).unwrap();
        let node = Alone::with(|config| config.node.slots = 1).await;
        node.put("/v1/repos/demo", json!({ "clone_url": git.url(), "webhook_secret": SECRET })).await;
        let id = node.pushed(&git.repo()).await.0["id"].as_str().unwrap().to_owned();
        let (_, made) = node.post("/v1/tokens", json!({ "name": "cli", "right": "read" })).await;
        Self { node, id, token: made["token"].as_str().unwrap().to_owned() }
    }

    async fn troupe(&self, args: &[&str]) -> Done {
        cli_support::troupe(&[&self.node.url("")], &self.token, args).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_test_ranks_above_noise_in_the_api_and_on_the_page() {
    let FailedRun { node, id, .. } = FailedRun::new().await;
    let path = format!("/v1/attempts/{id}.2/1/failure");
    let failure = Description::of(&node).await.call(&node, "GET", &path, None).await.body;
    assert_eq!((&failure["step"], &failure["step_name"]), (&json!(2), &json!("Test")));
    let [test] = &failure["tests"].as_array().unwrap()[..] else { panic!("{failure:#}") };
    assert_eq!(test["message"], "AssertionError: 140 != 135");
    assert_eq!(
        (&test["file"], &test["line"], &test["log_line"]),
        (&json!("src/a.py"), &json!(7), &failure["log_line"])
    );

    let cookie = node.session_cookie().await;
    let get = async |path: String| {
        node.http.get(node.url(&path)).header("cookie", &cookie).send().await.unwrap().text().await.unwrap()
    };
    let page = get(format!("/runs/{id}")).await;
    for part in [
        ">test_total (a.T.test_total) [&lt;b&gt;]</a>",
        "src/a.py:7",
        "step 1 (Check formatting) exited",
        ">test 1 = 2<",
    ] {
        assert!(page.contains(part), "{part}: {page}");
    }
    assert!(!page.contains("ValueError"), "{page}");
    assert!(get(format!("/jobs/{id}.1")).await.contains(">test 1 = 2</pre>"));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn command_line_prints_only_what_failed_the_run() {
    let run = FailedRun::new().await;
    let printed = run.troupe(&["logs", &run.id, "--failed"]).await;
    let text = printed.text();
    assert_eq!(printed.code, 0, "{}", printed.stderr);
    for part in [
        "format: step 1 (Check formatting) exited with 1\n$ test 1 = 2\n",
        " at src/a.py:7\n",
        "> 60006 | AssertionError",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert!(text.lines().count() < 30 && !text.contains("optional"), "{text}");

    let watched = run.troupe(&["run", "watch", &run.id]).await;
    assert_eq!((watched.code, &watched.stderr), (1, &text));
    assert!(watched.text().ends_with(" failed\n"), "{}", watched.text());
    let optional = run.troupe(&["--json", "logs", &format!("{}.0", run.id), "--failed"]).await.json();
    assert_eq!(
        (&optional["items"][0]["key"], &optional["items"][0]["script"]),
        (&json!("optional"), &json!("exit 1"))
    );
    run.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_last_success_printed_too_is_not_the_cause() {
    let project = crate::project_support::Project::start(
        "on: push\njobs: {a: {runs-on: linux, steps: [uses: actions/checkout@v4, run: sh check]}}",
    )
    .await;
    let marked = async |middle: &str| {
        let run = project
            .push(
                "check",
                &format!("echo checking; {middle}; echo \"error: no cache after $$ ms\"; exit $code"),
            )
            .await;
        let printed = project.troupe(&["logs", run["id"].as_str().unwrap(), "--failed"]).await.text();
        assert!(run["outcome"] == "succeeded" || printed.contains("no cache"), "{printed}");
        printed.lines().find_map(|line| Some(line.strip_prefix('>')?.split_once("| ")?.1.to_owned()))
    };
    assert_eq!(marked("code=0").await, None);
    assert_eq!(
        marked("code=1; echo two files claim number 2").await.as_deref(),
        Some("two files claim number 2")
    );
    assert_eq!(marked("code=1").await, None);
    project.node.stop().await;
}
