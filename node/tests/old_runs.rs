//! Runs that have left memory look and act as before.

use std::collections::BTreeMap;

use fixtures::disk_text::files_with;
use fixtures::wait::until;
use reqwest::Method;
use serde_json::{Value, json};

use crate::project_support::{Project, assert_has, id};
use crate::teams_support::call;
use crate::web::Browser;

const WORKFLOW: &str = r#"on: push
jobs:
  build:
    runs-on: linux
    strategy: {matrix: {part: [1, 2]}}
    steps:
      - run: |
          word=${{ github.event.head_commit.message }}-$((1111 * 7))
          echo "built $word" | tee out.txt "$GITHUB_STEP_SUMMARY"
          echo "::warning::$word"
      - uses: actions/upload-artifact@v4
        with: {name: 'out-${{ matrix.part }}', path: out.txt}
  deploy:
    runs-on: linux
    needs: build
    environment: staging
    steps:
      - uses: actions/download-artifact@v4
        with: {name: out-1}
      - run: cat out.txt
      - run: 'if grep -q red out.txt && ! test -e $SHARED/mended; then echo "error: it is red"; exit 1; fi'
"#;

/// Returns a run that has succeeded, and a later one whose last job has failed.
async fn green_and_red() -> (Project, [String; 2]) {
    let project = Project::start(WORKFLOW).await;
    let mut runs = Vec::new();
    for word in ["green", "red"] {
        let commit = project.git.commit("word", word).unwrap();
        let body = json!({ "ref": "refs/heads/main", "after": commit, "head_commit": { "message": word }, "sender": { "login": word } });
        let (_, receipt) = project.node.event("push", word, &body).await;
        runs.push(
            id(&project.finished(&project.node.runs_of(&receipt["delivery"]).await[0]).await).to_owned(),
        );
    }
    (project, runs.try_into().unwrap())
}

async fn text(project: &Project, path: &str) -> String {
    let answer = project.node.authorized(Method::GET, path).send().await.unwrap();
    let status = answer.status();
    let bytes = answer.bytes().await.unwrap();
    assert_eq!(status, 200, "{path}: {}", String::from_utf8_lossy(&bytes));
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Returns the API's answers as they are, and the pages without their times and digits, because they say how long ago things were.
async fn everything(project: &Project, browser: &Browser<'_>, runs: &[String]) -> BTreeMap<String, String> {
    let lists = "runs runs?limit=1 runs?repo=demo&outcome=failed runs?search=green runs?sender=RED runs?branch=main \
        runs?workflow=ci.yml&event=push runs?repo=demo&number=2 runs?github_run_number=2 jobs jobs?limit=2 deliveries deliveries?repo=demo \
        deployments/demo repos/demo/environments repos/demo/workflows latest/demo/ci.yml?name=out-1";
    let mut answers = Vec::from_iter(lists.split_whitespace().map(str::to_owned));
    let pages = "runs runs?search=red repos deployments/demo badges/demo.svg cctray.xml";
    let mut pages = Vec::from_iter(pages.split(' ').map(str::to_owned));
    for run in runs {
        let seen = project.node.get(&format!("/v1/runs/{run}")).await.1;
        answers.extend([
            format!("runs/{run}"),
            format!("runs/{run}/artifacts"),
            format!("runs?cursor={run}"),
        ]);
        answers.push(format!("runs?commit={}", &seen["commit"].as_str().unwrap()[..7]));
        answers.push(format!("verdicts/demo/{}", seen["commit"].as_str().unwrap()));
        answers.push(format!("deliveries/{}", seen["delivery"].as_str().unwrap()));
        pages.extend([format!("runs/{run}"), format!("compare/{run}")]);
        for job in seen["jobs"].as_array().unwrap().iter().filter(|job| job["attempts"] == 1) {
            let job = id(job);
            answers.extend([format!("jobs/{job}"), format!("jobs/{job}/attempts")]);
            answers
                .extend(["", "/log", "/artifacts", "/failure"].map(|part| format!("attempts/{job}/1{part}")));
            pages.push(format!("jobs/{job}"));
        }
        let upload = seen["jobs"].as_array().unwrap().iter().find(|job| job["name"] == "build (1)").unwrap();
        answers.extend(
            ["artifacts/out.txt", "artifacts.zip", "provenance"]
                .map(|part| format!("attempts/{}/1/{part}?name=out-1", id(upload))),
        );
    }
    let mut all = BTreeMap::new();
    for path in answers.iter().map(|path| format!("/v1/{path}")) {
        all.insert(path.clone(), text(project, &path).await);
    }
    for path in pages {
        let page = browser.page(&format!("/{path}")).await;
        // The line about health changes when the node first reports its certificate, which is short-lived in tests.
        let page =
            String::from_iter(page.split_inclusive("</p>").filter(|part| !part.contains("id=\"health\"")));
        let parts = page.split("<time").map(|part| part.split_once("</time>").map_or(part, |(_, rest)| rest));
        all.insert(path, String::from_iter(parts).replace(|sign: char| sign.is_ascii_digit(), ""));
    }
    all
}

#[track_caller]
fn assert_same(before: &BTreeMap<String, String>, after: &BTreeMap<String, String>) {
    let mut differences = Vec::new();
    for (path, was) in before.iter().filter(|(path, was)| after[*path] != **was) {
        let same = was.chars().zip(after[path].chars()).take_while(|(one, other)| one == other).count();
        let part = |text: &str| String::from_iter(text.chars().skip(same.saturating_sub(80)).take(400));
        differences.push(format!("{path}\n  was {}\n  is  {}", part(was), part(&after[path])));
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn answers_and_pages_stay_the_same_also_without_the_index_file() {
    let (project, runs) = green_and_red().await;
    let browser = Browser::with_token(&project.node, &project.node.token).await;
    project.node.until_runs_are_at_rest().await;
    let before = everything(&project, &browser, &runs).await;
    project.node.archive_runs().await;
    assert_same(&before, &everything(&project, &browser, &runs).await);
    assert_eq!(project.node.get("/v1/storage").await.1["old_runs"], 2);

    std::fs::remove_dir_all(project.node.peer_dir().join("index")).unwrap();
    assert_same(&before, &everything(&project, &browser, &runs).await);
    assert!(project.node.store().state().runs.is_empty());
    assert_has(&project.troupe(&["logs", "demo#2", "--failed"]).await.text(), &["error: it is red"]);
    let events =
        project.node.authorized(Method::GET, &format!("/v1/events?run={}", runs[0])).send().await.unwrap();
    assert_eq!(events.status(), 200);
    drop(events);
    let backup = project.troupe(&["cluster", "backup", "whole", "--blobs", "--json"]).await;
    assert_eq!(serde_json::from_str::<Value>(&backup.text()).unwrap()["blobs"]["logs"], 6);
    assert_has(&browser.page("/").await, &[&runs[1]]);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rerun_of_an_old_run_reuses_its_jobs_and_artifacts() {
    let (project, [green, red]) = green_and_red().await;
    project.node.archive_runs().await;
    std::fs::write(project.dir.path().join("mended"), "").unwrap();
    let (status, rerun) = project.node.post(&format!("/v1/runs/{red}/rerun?jobs=failed"), Value::Null).await;
    assert!(status.is_success(), "{rerun}");
    let rerun = project.finished(id(&rerun)).await;
    assert_eq!((&rerun["outcome"], &rerun["number"]), (&json!("succeeded"), &json!(3)), "{rerun:#}");
    // The other run of the segment is whole, and both are after another move.
    for _ in 0..2 {
        assert_has(
            &project.troupe(&["logs", &format!("{}/deploy", id(&rerun))]).await.text(),
            &["built red-7777"],
        );
        assert_has(
            &project.troupe(&["logs", &format!("{green}/deploy")]).await.text(),
            &["built green-7777"],
        );
        project.node.archive_runs().await;
    }
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn job_downloads_the_artifact_of_an_old_run() {
    let (project, [green, _]) = green_and_red().await;
    project.node.archive_runs().await;
    let number = green.parse::<domain::RunId>().unwrap().numeric().unwrap();
    let download = format!(
        "{{uses: actions/download-artifact@v4, with: {{name: out-2, run-id: '{number}', github-token: x}}}}"
    );
    let workflow =
        format!("on: push\njobs: {{a: {{runs-on: linux, steps: [{download}, run: cat out.txt]}}}}");
    let run = project.push(".github/workflows/ci.yml", &workflow).await;
    assert_has(&project.troupe(&["logs", id(&run)]).await.text(), &["built green-7777"]);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_runs_are_hidden_and_guarded_like_new_ones() {
    let (project, [green, _]) = green_and_red().await;
    let node = &project.node;
    node.add_repo("other").await;
    node.archive_runs().await;
    let token = async |right: &str, repo: &str| {
        let body = json!({ "name": format!("{right}-{repo}"), "right": right, "repos": [repo] });
        node.post("/v1/tokens", body).await.1["token"].as_str().unwrap().to_owned()
    };
    let stranger = token("submit", "other").await;
    let reader = token("read", "demo").await;
    for (request, readers_status) in [
        (format!("GET /v1/runs/{green}"), 200),
        (format!("GET /v1/jobs/{green}.1"), 200),
        (format!("GET /v1/attempts/{green}.1/1/artifacts"), 200),
        (format!("POST /v1/runs/{green}/rerun"), 403),
    ] {
        assert_eq!(call(node, &stranger, &request, Value::Null).await.0, 404, "{request}");
        assert_eq!(call(node, &reader, &request, Value::Null).await.0, readers_status, "{request}");
    }
    for list in ["runs", "runs?search=green", "jobs", "deliveries"] {
        let count = async |token| {
            call(node, token, &format!("GET /v1/{list}"), Value::Null).await.1["items"]
                .as_array()
                .unwrap()
                .len()
        };
        assert!(count(&stranger).await == 0 && count(&reader).await > 0, "{list}");
    }
    // A finished run cannot be cancelled, so nothing needs it in memory.
    node.post(&format!("/v1/runs/{green}/cancel"), Value::Null).await;
    assert!(node.store().state().runs.is_empty());
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_old_run_is_in_no_index_and_in_no_blob_that_is_in_use() {
    let (project, [green, red]) = green_and_red().await;
    let node = &project.node;
    let data = project.node.peer_dir();
    node.archive_runs().await;
    let holders = async |word: &str| {
        // A list waits for the index.
        text(&project, "/v1/runs").await;
        let store = storage::blobs::Blobs::new(data.join("blobs"));
        let state = node.store().state();
        let blobs = state.used_blobs().flat_map(|blob| files_with(&store.path(&blob.digest), word));
        [blobs.count(), files_with(&data.join("index"), word).len()].map(|count| count > 0)
    };
    assert_eq!(holders("red-7777").await, [true, true]);
    assert_eq!(project.troupe(&["run", "delete", &red]).await.text(), "deleted 1 run\n");
    assert_eq!(node.get(&format!("/v1/runs/{red}")).await.0, 404);
    let until_gone = async |word| {
        until("no file has the text", async || (holders(word).await == [false, false]).then_some(())).await
    };
    until_gone("red-7777").await;
    assert_eq!(holders("green-7777").await, [true, true]);

    assert_has(&project.page(&format!("/runs/{green}/delete")).await, &["It has deployed to", "staging"]);

    // The last run of a segment takes the segment along.
    assert_eq!(project.troupe(&["run", "delete", &green]).await.code, 0);
    until_gone("green-7777").await;
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_tests_outlive_the_log() {
    let report = r#"<testsuite name="s"><testcase classname="c" name="adds"><failure message="boom"/></testcase></testsuite>"#;
    let steps = format!("    steps:\n      - run: echo '{report}' >junit.xml; exit 1");
    let project = Project::start(&format!("on: push\njobs:\n  a:\n    runs-on: linux\n{steps}")).await;
    let run = project.push("a", "").await;
    project.node.archive_runs().await;
    let outputs = vec![(*project.node.store().state().history.first().unwrap().0, domain::OutputKind::Logs)];
    project
        .node
        .store()
        .propose(state_machine::ExpireHistory { segments: Vec::new(), outputs }.into())
        .await
        .unwrap();
    assert_has(&project.troupe(&["logs", id(&run)]).await.stderr, &["has expired"]);
    assert_has(&project.troupe(&["logs", id(&run), "--failed"]).await.text(), &["c > adds", "boom"]);
    assert_has(&project.page(&format!("/runs/{}", id(&run))).await, &["boom"]);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn run_that_is_archived_at_once_counts_for_estimates_nodes_and_events() {
    let steps = "    steps:\n      - run: while test -e $SHARED/hold; do sleep 0.1; done";
    let project = Project::start(&format!("on: push\njobs:\n  a:\n    runs-on: linux\n{steps}")).await;
    let node = &project.node;
    node.archive_runs_at_once();
    let old = project.push("a", "").await;
    node.until_runs_are_at_rest().await;
    assert_has(
        &project.page(&format!("/nodes/{}", node.runner_name())).await,
        &[&format!("/jobs/{}.0?attempt=1", id(&old))],
    );
    assert!(node.store().state().runs.is_empty());

    // The event of a job names only its run, so the filter must find that run's repository.
    let path = "/v1/events?after=0-0&repo=demo&types=job.finished,run.finished";
    let mut stream = node.authorized(Method::GET, path).send().await.unwrap();
    let mut events = String::new();
    while !events.contains("event:run.finished") {
        events += &String::from_utf8_lossy(&stream.chunk().await.unwrap().unwrap());
    }
    drop(stream);
    assert_has(&events, &["event:job.finished"]);

    let hold = project.dir.path().join("hold");
    std::fs::write(&hold, "").unwrap();
    let commit = project.git.commit("b", "").unwrap();
    node.event("push", &commit, &json!({ "ref": "refs/heads/main", "after": commit })).await;
    let open = node.run_until(|run| run["jobs"][0]["state"] == "running").await;
    std::fs::remove_file(hold).unwrap();
    assert!(open["expected_end_at"].is_u64(), "{open:#}");
    project.finished(id(&open)).await;
    project.node.stop().await;
}
