//! Builds go on while the servers of actions and of Node.js are down, and what ships waits for them.

use std::os::unix::fs::PermissionsExt as _;

use fixtures::PrivateGit;
use node::config::Role;
use node::server::RunningNode as _;
use serde_json::{Value, json};

use crate::project_support::assert_has;
use crate::setup_support::MAIN;
use crate::support::{SECRET, sign};
use crate::trust_support::{FILE, Team};

#[tokio::test(flavor = "multi_thread")]
async fn yesterdays_workflow_passes_on_a_new_worker_and_says_which_commit_it_took() {
    let actions = PrivateGit::named("tools/hello", "", "", "").unwrap();
    actions.commit("action.yml", "runs: {using: node24, main: main.js}").unwrap();
    let commit = actions.commit("main.js", "echo the action ran").unwrap();
    let workflow = "on: push\njobs: { a: { runs-on: linux, steps: [uses: tools/hello@main] } }";

    let team = Team::with_jobs_on(Role::Worker, workflow, |config| {
        config.actions.source = actions.url().replace("/tools/hello", "");
        config.actions.node_url = "http://127.0.0.1:1".to_owned();
    });
    let team = team.await;
    // The first worker has downloaded this earlier.
    let program = team.node.data_dir().join("runtimes/node24/bin/node");
    std::fs::create_dir_all(program.parent().unwrap()).unwrap();
    std::fs::write(&program, "#!/bin/sh\nexec sh \"$@\"\n").unwrap();
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).unwrap();
    let yesterday = team.push(MAIN).await;
    assert_eq!(yesterday.says(0, "the action ran").run["warnings"], json!(null));

    drop(actions);
    std::fs::remove_dir_all(team.node.peer_dir().join("mirrors/actions")).unwrap();
    team.set(&format!("drain {}", team.node.runner_name())).await;
    let worker = team.node.add_worker("new", |config| config.node.slots = 1).await;
    team.git.commit("README", "today").unwrap();
    let today = team.push(MAIN).await;
    today.is("protected_ref", "succeeded").says(0, "the action ran");
    assert_has(&today.run["warnings"].to_string(), &["cannot reach", "@main is the commit", &commit[..12]]);

    team.set("policy set team/demo --actions other/*").await;
    team.git.commit(FILE, &format!("{workflow}\n")).unwrap();
    assert_has(&team.push(MAIN).await.run["error"].to_string(), &["policy"]);
    worker.stop().await;
    team.node.stop().await;
}

fn scanner(name: &str) -> String {
    format!("runs: {{using: composite, steps: [{{shell: sh, run: echo the {name} scanner}}]}}")
}

/// Pushes a ref, and returns the API's path of its delivery and the delivery, once that waits.
async fn waiting_push(team: &Team, git_ref: &str) -> (String, Value) {
    let body = team.push_of(git_ref, "ann").to_string();
    let id = git_ref.replace('/', "-");
    let answer = team.node.hook("team/demo", &body, &id, "push", Some(&sign(SECRET, &body))).await;
    let answer: Value = answer.json().await.unwrap();

    let path = format!("/v1/deliveries/{}", answer["delivery"].as_str().unwrap());
    let waits = |seen: &Value| seen["state"] == "pending" && seen["reason"] != "";
    let delivery = team.node.get_until(&path, "waits", waits).await;
    (path, delivery)
}

/// Returns the log of each run of a delivery, in the order of their starts.
async fn logs_of(team: &Team, delivery: &Value) -> Vec<String> {
    let mut logs = Vec::new();
    for run in delivery["runs"].as_array().unwrap() {
        logs.push(team.ended(run.as_str().unwrap()).await.logs.concat());
    }
    logs
}

#[tokio::test(flavor = "multi_thread")]
async fn tags_and_deployments_wait_for_the_server_and_other_branches_do_not() {
    let actions = PrivateGit::named("tools/scan", "", "", "").unwrap();
    let outer = "runs: {using: composite, steps: [uses: tools/scan@main]}";
    actions.commit("outer/action.yml", outer).unwrap();
    let withdrawn = actions.commit("action.yml", &scanner("withdrawn")).unwrap();
    let source = actions.url().replace("/tools/scan", "");
    let server = source.trim_start_matches("http://");

    let workflow = |keys: &str, uses: &str| {
        format!("on: push\njobs: {{ a: {{ runs-on: linux, {keys} steps: [uses: {uses}] }} }}")
    };
    let ci = workflow("", "tools/scan@main");
    let team = Team::start(&ci, |config| config.actions.source = source.clone()).await;
    team.push(MAIN).await.says(0, "the withdrawn scanner");

    // Both the tests and the deployment run, because the deployment needs no server.
    let pinned = workflow("environment: staging,", &format!("tools/scan@{withdrawn}"));
    team.git.commit(".github/workflows/pinned.yml", &pinned).unwrap();
    actions.set_down(true);
    assert_eq!(team.send("push", &team.push_of(MAIN, "ann")).await.len(), 2);

    // The outer action is pinned, but the one within it is not.
    let nested = workflow("environment: production,", &format!("tools/scan/outer@{withdrawn}"))
        .replace("on: push", "on: { push: { branches: [main] } }");
    team.git.commit(".github/workflows/nested.yml", &nested).unwrap();
    team.commit_at("refs/heads/topic", "a branch that does not start it");
    assert_eq!(team.send("push", &team.push_of("refs/heads/topic", "ann")).await.len(), 2);

    team.in_git(&["tag", "v2.0.0"]);
    actions.commit("action.yml", &scanner("mended")).unwrap();
    let mut waiting = Vec::new();
    for (git_ref, unpinned_runs) in [(MAIN, 2), ("refs/tags/v2.0.0", 1)] {
        let (path, delivery) = waiting_push(&team, git_ref).await;
        assert_has(delivery["reason"].as_str().unwrap(), &["waiting for", server]);
        waiting.push((path, unpinned_runs));
    }

    actions.set_down(false);
    for (path, unpinned_runs) in waiting {
        let delivery = team.node.get_until(&path, "is expanded", |seen| seen["state"] == "expanded").await;
        let logs = logs_of(&team, &delivery).await;
        let count = |words: &str| logs.iter().filter(|log| log.contains(words)).count();
        assert_eq!([count("the mended scanner"), count("the withdrawn scanner")], [unpinned_runs, 1]);
    }
    team.node.stop().await;
}
