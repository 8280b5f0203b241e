//! What builds cost, by month, repository and workflow.

use fixtures::wait::Wait;
use serde_json::json;

use crate::project_support::{Project, assert_has, id};

#[tokio::test(flavor = "multi_thread")]
async fn usage_counts_each_attempt_once_and_outlives_runs_and_repositories() {
    let workflow = "on: push\njobs:\n  a: {runs-on: linux, steps: [run: 'true']}\n  b: {runs-on: linux, steps: [run: 'false']}";
    let project = Project::start(workflow).await;
    let run = project.push("a", "").await;
    let (_, rerun) =
        project.node.post(&format!("/v1/runs/{}/rerun?jobs=failed", id(&run)), json!(null)).await;
    project.finished(id(&rerun)).await;
    assert_has(&project.page("/usage?repo=demo").await, &["Machine time", "/usage.csv?repo=demo"]);
    assert_eq!(project.troupe(&["run", "delete", id(&run)]).await.code, 0);
    assert_eq!(project.troupe(&["repo", "remove", "demo"]).await.code, 0);

    let usage = project.troupe(&["--json", "usage"]).await.json();
    let rows = usage["items"].as_array().unwrap();
    // The test may span the end of a month.
    assert_eq!(rows.iter().map(|row| row["attempts"].as_u64().unwrap()).sum::<u64>(), 3);
    let csv = project.troupe(&["usage", "--csv", "--month", rows[0]["month"].as_str().unwrap()]).await.text();
    assert_has(&csv, &["month,repo,workflow,attempts,", ",demo,.github/workflows/"]);
    assert_eq!(project.page("/usage.csv?month=1999").await.lines().count(), 1);
    assert_has(&project.troupe(&["usage", "--month", "March"]).await.stderr, &["such as 2026-03"]);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_that_is_built_twice_is_named_to_those_with_a_role() {
    let workflow = "on: [push, pull_request]\njobs:\n  a: {runs-on: linux, steps: [run: 'true']}";
    let project = Project::start(workflow).await;
    let git = |words: &[&str]| fixtures::git(&project.git.repo(), words).unwrap();
    let base = project.git.head().unwrap();
    git(&["checkout", "-qb", "change"]);
    let commit = project.git.commit("words", "one").unwrap();
    git(&["update-ref", "refs/pull/1/head", &commit]);
    git(&["checkout", "-q", "main"]);
    let repo = json!({ "id": 1, "full_name": "team/demo" });
    let push = json!({ "ref": "refs/heads/change", "after": commit });
    let opened = json!({ "action": "opened", "number": 1, "pull_request": {
        "number": 1, "title": "A change", "state": "open",
        "head": { "ref": "change", "sha": commit, "repo": repo },
        "base": { "ref": "main", "sha": base, "repo": repo },
    } });
    for (event, body) in [("push", push), ("pull_request", opened)] {
        let (_, receipt) = project.node.event(event, event, &body).await;
        project.finished(&project.node.runs_of(&receipt["delivery"]).await[0]).await;
    }

    let finding = ["in demo built 1 commit twice", "on.push.branches"];
    let shown = project.troupe(&["usage"]).await;
    assert_has(&shown.stderr, &finding);
    assert!(!shown.text().contains("twice"), "scripts read the table");
    assert_has(&project.page("/usage?repo=demo").await, &finding);
    assert_has(&project.page("/usage?repo=demo&waste=true").await, &finding);
    assert_eq!(project.troupe(&["--json", "usage"]).await.json()["waste"], json!(null));
    assert_eq!(
        project.node.get("/v1/usage?month=1999&waste=true").await.1["waste"]["built_twice"],
        json!([])
    );
    for (repos, findings) in [("demo", 1), ("other/*", 0)] {
        let new = json!({ "name": repos, "right": "read", "repos": [repos] });
        let (_, created) = project.node.post("/v1/tokens", new).await;
        let token = created["token"].as_str().unwrap();
        let usage =
            project.troupe_in(project.dir.path(), token, &["--json", "usage", "--waste"]).await.json();
        assert_eq!(usage["waste"]["built_twice"].as_array().unwrap().len(), findings, "{usage}");
    }
    project.node.stop().await;
}

/// No job is flagged in its first minute, so this test waits that long.
#[tokio::test(flavor = "multi_thread")]
async fn job_far_beyond_its_usual_time_is_flagged_while_it_runs() {
    let workflow = "on: push\njobs:\n  a: {runs-on: linux, steps: [run: 'while test -e $SHARED/hang; do sleep 1; done']}";
    let project = Project::start(workflow).await;
    for text in ["1", "2", "3"] {
        project.push("file", text).await;
    }
    let hang = project.dir.path().join("hang");
    std::fs::write(&hang, "").unwrap();
    let commit = project.git.commit("file", "4").unwrap();
    let push = json!({ "ref": "refs/heads/main", "after": commit });
    let (_, receipt) = project.node.event("push", &commit, &push).await;
    let run = project.node.runs_of(&receipt["delivery"]).await.remove(0);

    let overrun = async || {
        project.node.get(&format!("/v1/runs/{run}")).await.1["jobs"][0]["overrun"]["limit_millis"].as_u64()
    };
    let limit =
        Wait::long("the job is flagged").every(std::time::Duration::from_secs(1)).until(overrun).await;
    assert!(limit >= 60_000, "{limit}");
    assert_eq!(project.node.get(&format!("/v1/runs/{run}")).await.1["expected_end_at"], json!(null));
    assert_has(&project.page(&format!("/runs/{run}")).await, &["unusually slow"]);
    assert_has(&project.troupe(&["why", &format!("{run}.0")]).await.text(), &["unusually slow"]);
    std::fs::remove_file(hang).unwrap();
    assert_eq!(project.finished(&run).await["jobs"][0]["overrun"], json!(null));
    project.node.stop().await;
}
