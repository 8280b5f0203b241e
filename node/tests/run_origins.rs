//! Reruns that add up, dispatches, pull requests and the defaults of a checkout, on a real node.

use serde_json::json;

use crate::project_support::{Project, assert_has, id};

#[tokio::test(flavor = "multi_thread")]
async fn reruns_of_single_jobs_turn_the_commit_green() {
    let job =
        |name| format!("  {name}:\n    runs-on: linux\n    steps:\n      - run: '! mkdir $SHARED/{name}'\n");
    let project = Project::start(&format!("on: push\njobs:\n{}{}", job("a"), job("b"))).await;
    let first = project.push("file", "").await;
    let clone = project.clone_repo();
    let mut outcomes = Vec::new();
    for job in ["a", "b"] {
        let new = project.troupe(&["run", "rerun", &format!("{}/{job}", id(&first))]).await.text();
        outcomes.push(project.finished(new.trim()).await["outcome"].clone());
    }
    assert_eq!(outcomes, ["failed", "succeeded"]);
    let is_green = |told: &fixtures::Told| told.state == "success";
    let told =
        project.forge.wait(std::time::Duration::from_secs(30), |all, _| all.iter().any(is_green)).unwrap();
    // Only the last rerun leaves no failed job.
    assert_eq!(told.iter().position(is_green), Some(told.len() - 1));
    assert!(!told[told.len() - 1].target_url.contains(id(&first)));
    let page = project.page(&format!("/runs/{}", id(&first))).await;
    assert_has(&page, &["Attempt 3</a> is the newest", "Attempt 2</a>"]);
    let shown = project.troupe_in(&clone, &project.node.token, &["run", "show"]).await;
    assert_has(
        &shown.text(),
        &["demo#1 failed: all jobs", "demo#2 failed: a", "demo#3 succeeded: b (this run)"],
    );
    assert_has(&shown.stderr, &["using demo#3"]);
    assert_has(
        &project.troupe_in(&clone, &project.node.token, &["run", "show", "#2"]).await.text(),
        &["a (this run)"],
    );
    let old = project.troupe(&["logs", id(&first), "--failed"]).await;
    assert_has(&old.stderr, &["it was rerun as ", ": succeeded"]);
    let outside = project.troupe(&["logs"]).await;
    assert_eq!(outside.code, 2);
    assert_has(&outside.stderr, &["not a checkout of a registered repository"]);
    assert_has(&project.troupe_in(&clone, "t", &["job", "approve"]).await.stderr, &["required arguments"]);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dispatch_takes_the_default_branch_and_refuses_a_wrong_input_without_a_run() {
    let workflow = "on:\n  workflow_dispatch:\n    inputs:\n      target: { type: choice, options: [staging, production] }\n\
                    jobs:\n  a:\n    runs-on: linux\n    steps:\n      - run: 'true'\n";
    let project = Project::start(workflow).await;
    fixtures::git(&project.git.repo(), &["branch", "-m", "master"]).unwrap();
    let wrong = project.troupe(&["dispatch", "demo", "ci.yml", "--input", "target=prod"]).await;
    assert_eq!(wrong.code, 2);
    assert_has(&wrong.stderr, &["inputs.target", "production"]);
    assert_has(&project.troupe(&["dispatch", "demo", "ci"]).await.stderr, &["there is no workflow ci "]);
    assert_eq!(project.node.get("/v1/runs").await.1["items"], json!([]));

    let args = ["dispatch", "ci.yml", "--input", "target=production"];
    let delivery = project.troupe_in(&project.clone_repo(), &project.node.token, &args).await.text();
    let watched = project.troupe(&["run", "watch", delivery.trim()]).await;
    assert_eq!(watched.code, 0, "{}", watched.stderr);
    let run = project.node.run_until(|_| true).await;
    assert_eq!(
        (&run["git_ref"], &run["inputs"]),
        (&json!("refs/heads/master"), &json!({ "target": "production" }))
    );
    assert_has(&project.troupe(&["run", "show", id(&run)]).await.text(), &["target=production"]);
    assert_has(&project.page(&format!("/runs/{}", id(&run))).await, &["<code>production</code>"]);
    assert_eq!(project.final_statuses(1)[0].state, "success");
    let absent = project.troupe(&["dispatch", "demo", "ci.yml", "--git-ref", "main"]).await;
    assert_has(&absent.stderr, &["main was not found"]);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pull_request_is_found_by_its_branch_but_a_fork_not_by_ours() {
    let project = Project::start(
        "on: pull_request\njobs:\n  a:\n    runs-on: linux\n    steps:\n      - run: 'true'\n",
    )
    .await;
    let commit = project.git.head().unwrap();
    for (number, repo) in [(1, "team/demo"), (2, "eve/demo")] {
        let side = |name, repo| json!({ "ref": name, "sha": commit, "repo": { "full_name": repo } });
        let pull = json!({ "number": number, "title": "Fix it", "head": side("feature/x", repo), "base": side("main", "team/demo") });
        let event = json!({ "action": "opened", "number": number, "pull_request": pull });
        let (_, receipt) = project.node.event("pull_request", repo, &event).await;
        project.node.runs_of(&receipt["delivery"]).await;
    }
    for (branch, number) in [("feature/x", 1), ("eve:feature/x", 2)] {
        let (_, runs) = project.node.get(&format!("/v1/runs?branch={branch}")).await;
        let [run] = &runs["items"].as_array().unwrap()[..] else { panic!("{runs}") };
        assert_eq!(run["pull_request"], json!({ "number": number, "branch": branch, "base": "main" }));
        let page = project.page(&format!("/runs/{}", id(run))).await;
        assert_has(&page, &["Pull request", &format!("{branch}</span> into "), &format!("build {number}")]);
    }
    project.node.stop().await;
}
