//! What a job knows of the file that defines it, files for Gitea and Forgejo, and repositories with SHA-256.

use std::fs;

use fixtures::git;
use serde_json::json;

use crate::project_support::assert_has;
use crate::setup_support::MAIN;
use crate::trust_support::{FILE, Team};

const SHOW_WORKFLOW: &str = "run: 'echo ${{ job.workflow_repository }} ${{ job.workflow_file_path }} \
                             ${{ job.workflow_ref }} ${{ job.workflow_sha }}'";
const SHOW_NOTE: &str =
    "runs: {using: composite, steps: [{shell: sh, run: 'cat $GITHUB_ACTION_PATH/../NOTE'}]}";

#[tokio::test(flavor = "multi_thread")]
async fn job_context_names_the_file_that_defines_the_job() {
    const CALLED: &str = ".github/workflows/called.yml";
    let workflow = format!(
        "on: push\njobs:
  own: {{ runs-on: linux, steps: [{SHOW_WORKFLOW}, run: 'echo ${{{{ github.graphql_url }}}}'] }}
  near: {{ uses: ./{CALLED} }}
  far: {{ uses: team/lib/{CALLED}@main }}
  decided: {{ if: github.run_attempt, uses: team/lib/{CALLED}@v2 }}"
    );
    let called = format!(
        "on: workflow_call\njobs:
  now: {{ runs-on: linux, steps: [{SHOW_WORKFLOW}] }}
  decided: {{ if: github.run_attempt, runs-on: linux, steps: [{SHOW_WORKFLOW}] }}"
    );
    let team = Team::start(&workflow, |_| {}).await;
    team.add_library();
    team.register("team/lib", json!({ "shares_actions": true })).await;
    let library = team.git.repo().with_file_name("lib");
    fs::create_dir_all(library.join(".github/workflows")).unwrap();
    fs::write(library.join(CALLED), &called).unwrap();
    for args in [["add", "."], ["commit", "-qmcall"], ["tag", "v2"]] {
        git(&library, &args).unwrap();
    }
    let of_library = git(&library, &["rev-parse", "HEAD"]).unwrap();
    let own = team.git.commit(CALLED, &called).unwrap();
    let ended = team.push(MAIN).await;
    ended.is("protected_ref", "succeeded");
    for (repository, path, git_ref, commit, jobs) in [
        ("team/demo", FILE, MAIN, &own, 1),
        ("team/demo", CALLED, MAIN, &own, 2),
        ("team/lib", CALLED, MAIN, &of_library, 2),
        ("team/lib", CALLED, "refs/tags/v2", &of_library, 2),
    ] {
        let line = format!("{repository} {path} {repository}/{path}@{git_ref} {commit}");
        assert_eq!(
            ended.logs.iter().filter(|log| log.contains(&line)).count(),
            jobs,
            "{line}: {:#?}",
            ended.logs
        );
    }
    assert_has(&ended.run["warnings"].to_string(), &["github.graphql_url is empty in this run"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn own_action_has_the_files_of_the_workflows_commit_whatever_the_workspace_has() {
    let workflow = format!(
        "on: [push, pull_request]\njobs:
  first: {{ runs-on: linux, steps: [uses: $/show, {SHOW_WORKFLOW}] }}
  decided: {{ if: github.run_attempt, runs-on: linux, steps: [uses: actions/checkout@v4, uses: $/show] }}
  late:
    runs-on: linux
    steps:
      - run: 'mkdir made; echo \"runs: {{using: composite, steps: [uses: $/show]}}\" >made/action.yml'
      - uses: ./made"
    );
    let team = Team::on_worker(&workflow).await;
    team.register("team/demo", json!({ "approve_forks": false, "builds_merge": true })).await;
    team.set("policy set team/* --actions actions/*").await;
    team.git.commit("show/action.yml", SHOW_NOTE).unwrap();
    let base = team.git.commit("NOTE", "note of main").unwrap();
    let pushed = team.push(MAIN).await;
    let first = pushed.run["jobs"][0]["id"].as_str().unwrap();
    let (_, attempts) = team.node.get(&format!("/v1/jobs/{first}/attempts")).await;
    assert!(attempts["items"][0]["steps"][0]["started_at"].as_u64() > Some(0), "{attempts}");
    let head = team.commit_at("refs/pull/1/head", "note of a branch");
    team.in_git(&["branch", "topic", &head]);
    let of_branch = team.run("pull_request", &team.pull_request(1, "team/demo")).await;
    team.commit_at("refs/pull/2/head", "note of a fork");
    let of_fork = team.run("pull_request", &team.pull_request(2, "eve/demo")).await;
    for job in 0..3 {
        pushed.is("protected_ref", "succeeded").says(job, "note of main");
        of_branch.is("branch", "succeeded").says(job, "note of a branch");
        of_fork.is("fork", "succeeded").says(job, "note of main");
    }
    of_fork.says(0, &format!("@{MAIN} {base}"));
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn later_steps_find_the_declared_artifacts() {
    let workflow = r#"on: push
jobs:
  a:
    runs-on: linux
    steps:
      - run: cat "$GITHUB_ARTIFACTS_LIST"; mkdir out; printf abc >out/app
      - { run: echo out/app >>"$GITHUB_ARTIFACTS", working-directory: out }
      - run: cat "$GITHUB_ARTIFACTS_LIST"
      - run: echo more >>out/app; echo out/app >>"$GITHUB_ARTIFACTS"
"#;
    let team = Team::start(workflow, |_| {}).await;
    let digest = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    team.push(MAIN)
        .await
        .is("protected_ref", "failed")
        .says(0, r#"{"subjects":[],"version":1}"#)
        .says(0, &format!(r#"[{{"digest":"sha256:{digest}","kind":"file","name":"app"}}]"#))
        .says(0, "GITHUB_ARTIFACTS: line 1: this name is already declared");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn files_for_gitea_and_forgejo_run_in_a_repository_with_sha256() {
    let workflow = r#"on: { push: , schedule: [cron: TZ=Asia/Tokyo @yearly] }
jobs:
  a:
    if: gitea.run_attempt == 1
    runs-on: linux
    steps:
      - uses: actions/checkout@v7
      - { id: head, run: echo "commit=$(git rev-parse HEAD)" >>"$PREFIX_OUTPUT" }
      - if: steps.head.outputs.commit == forge.sha
        run: echo "$PREFIX_ACTIONS ${{ forgejo.sha }} ${FORGEJO_REF_NAME:-unset}"
      - run: test "${{ secrets.PREFIX_TOKEN }} $GITHUB_TOKEN" = "k3y-value k3y-value"
"#;
    let team = Team::on_worker("").await;
    team.set("secret set team/demo GITHUB_TOKEN").await;
    fs::remove_dir_all(team.git.repo().join(".git")).unwrap();
    team.in_git(&["init", "-q", "-b", "main", "--object-format=sha256"]);
    for (forge, ref_name) in [("gitea", "unset"), ("forgejo", "main")] {
        let text = workflow.replace("PREFIX", &forge.to_uppercase());
        let commit = team.git.commit(&format!(".{forge}/workflows/ci.yml"), &text).unwrap();
        assert_eq!(commit.len(), 64);
        team.push(MAIN).await.is("protected_ref", "succeeded").says(0, &format!("true {commit} {ref_name}"));
    }
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn job_cannot_read_the_mirror_and_takes_own_actions_from_its_commit() {
    let workflow = "on: push\njobs:\n  a:\n    runs-on: linux\n    steps:
      - uses: actions/checkout@v4
      - run: echo of the workspace >NOTE; git cat-file -t $(cat parent) >type || echo hidden >type; echo parent=$(cat type)
      - uses: $/show";
    let team = Team::start(workflow, |_| {}).await;
    team.git.commit("show/action.yml", SHOW_NOTE).unwrap();
    let parent = team.git.commit("NOTE", "of the commit").unwrap();
    team.git.commit("parent", &parent).unwrap();
    team.push(MAIN).await.says(0, "parent=hidden").says(0, "of the commit");
    team.node.stop().await;
}
