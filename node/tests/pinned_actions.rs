//! `actions.lock`, and the policies that limit events, actions and permissions.

use fixtures::git;
use serde_json::json;

use crate::project_support::assert_has;
use crate::setup_support::MAIN;
use crate::trust_support::{FILE, Team};

const LOCK: &str = ".github/workflows/actions.lock";

/// Makes `team/lib` usable, and moves its tag v1 to an action that prints `moved`. Returns the tag's first commit.
async fn library_with_a_moved_tag(team: &Team) -> String {
    team.add_library();
    team.register("team/lib", json!({ "shares_actions": true })).await;
    let library = team.git.repo().with_file_name("lib");
    let first = git(&library, &["rev-parse", "v1"]).unwrap().trim().to_owned();
    std::fs::write(
        library.join("action.yml"),
        "runs: {using: composite, steps: [{shell: sh, run: echo moved}]}",
    )
    .unwrap();
    git(&library, &["-c", "user.name=t", "-c", "user.email=t@example.com", "commit", "-qam", "move"])
        .unwrap();
    git(&library, &["tag", "-f", "v1"]).unwrap();
    first
}

fn lock(workflow: &str, commit: &str) -> String {
    let dependency = format!("team/lib@v1: {{ ref: v1, commit: sha1-{commit}, owner_id: 1, repo_id: 2 }}");
    format!("version: v0.0.2\nworkflows:\n  {workflow}: [team/lib@v1]\ndependencies:\n  {dependency}\n")
}

/// The last step uses an action that only the job knows.
const WRITES_AN_ACTION: &str = "{ run: 'mkdir own; echo \"runs: {using: composite, steps: [uses: team/lib@v1]}\" >own/action.yml' }, uses: ./own";

#[tokio::test(flavor = "multi_thread")]
async fn moved_tag_does_not_run_when_the_lock_names_the_old_commit() {
    let workflow = format!(
        "on: push\njobs:
  first: {{ runs-on: linux, outputs: {{ list: '[1]' }}, steps: [uses: team/lib@v1] }}
  late: {{ runs-on: linux, steps: [{WRITES_AN_ACTION}] }}
  decided:
    needs: first
    runs-on: linux
    strategy: {{ matrix: {{ n: '${{{{ fromJSON(needs.first.outputs.list) }}}}' }} }}
    steps: [uses: team/lib@v1]"
    );
    let team = Team::start(&workflow, |_| {}).await;
    let first = library_with_a_moved_tag(&team).await;
    for (covered, printed) in [(FILE, "from lib"), (".github/workflows/other.yml", "moved")] {
        team.git.commit(LOCK, &lock(covered, &first)).unwrap();
        let ended = team.push(MAIN).await;
        assert_eq!(ended.run["warnings"].to_string().contains("is not locked"), covered != FILE);
        ended.is("protected_ref", "succeeded").says(0, printed).says(1, printed).says(3, printed);
    }
    for (text, error) in [
        (lock(FILE, &first).replace("lib@v1", "lib@v2"), "does not list it for this workflow"),
        (lock(FILE, "abc"), "actions.lock:5:35: expected sha1-"),
        (lock(FILE, &first) + &"\n".repeat(1 << 20), "actions.lock:"),
    ] {
        team.git.commit(LOCK, &text).unwrap();
        assert_has(team.push(MAIN).await.run["error"].as_str().unwrap(), &["ci.yml:3:", error]);
    }
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deferred_job_of_another_repository_has_the_lock_of_that_repository() {
    let team =
        Team::start("on: push\njobs: { a: { uses: team/lib/.github/workflows/d.yml@main } }", |_| {}).await;
    let first = library_with_a_moved_tag(&team).await;
    let library = team.git.repo().with_file_name("lib");
    let called = "on: workflow_call\njobs: { b: { if: github.run_attempt, runs-on: linux, steps: [uses: team/lib@v1] } }";
    std::fs::create_dir_all(library.join(".github/workflows")).unwrap();
    std::fs::write(library.join(".github/workflows/d.yml"), called).unwrap();
    std::fs::write(library.join(LOCK), lock(".github/workflows/d.yml", &first)).unwrap();
    git(&library, &["add", "."]).unwrap();
    git(&library, &["-c", "user.name=t", "-c", "user.email=t@example.com", "commit", "-qm", "call"]).unwrap();
    team.git.commit(LOCK, &format!("version: v0.0.3\nworkflows: {{ {FILE}: [] }}")).unwrap();
    team.push(MAIN).await.is("protected_ref", "succeeded").says(1, "from lib");

    team.git.commit("team/lib/d.yml@main", called).unwrap();
    team.git.commit(FILE, "on: push\njobs: { a: { uses: ./team/lib/d.yml@main } }").unwrap();
    assert_has(team.push(MAIN).await.run["error"].as_str().unwrap(), &["remove the @"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_first_reports_and_then_refuses_runs_and_reruns() {
    let team =
        Team::start("on: push\njobs: { a: { runs-on: linux, steps: [uses: team/lib@v1] } }", |_| {}).await;
    let first = library_with_a_moved_tag(&team).await;
    assert_has(&team.set("policy set other/* --events schedule").await, &["other/*", "warning"]);
    team.set("policy set team/* --events pull_request,schedule --actions actions/* --report-only").await;
    let reported = team.push(MAIN).await;
    let warnings = reported.is("protected_ref", "succeeded").run["warnings"].to_string();
    assert_has(
        &warnings,
        &["team/* only reports, but would not allow the event push", "would not allow team/lib"],
    );

    team.set("policy set * --pinned").await;
    let why = "the policy for * does not allow team/lib@v1; name a commit";
    assert_has(team.push(MAIN).await.run["error"].as_str().unwrap(), &[why]);
    let rerun = team.cli(&format!("run rerun {}", reported.run["id"].as_str().unwrap())).await.text();
    team.ended(rerun.trim()).await.is("protected_ref", "failed").says(0, why);
    team.git.commit(LOCK, &lock(FILE, &first)).unwrap();
    team.push(MAIN).await.is("protected_ref", "succeeded");

    team.set("policy set * --actions").await;
    team.git
        .commit(FILE, &format!("on: push\njobs: {{ a: {{ runs-on: linux, steps: [{WRITES_AN_ACTION}] }} }}"))
        .unwrap();
    team.push(MAIN).await.is("protected_ref", "failed").says(0, "does not allow team/lib");
    assert_has(&team.set("policy list").await, &["enforced", "none", "pull_request,schedule"]);
    team.set("policy remove *").await;
    team.push(MAIN).await.is("protected_ref", "succeeded");
    for (words, why) in [
        ("--events psuh", "unknown event"),
        ("--actions actions/checkout@v4", "expected OWNER/NAME"),
        ("--permissions content=read", "unknown permission"),
    ] {
        assert_has(&team.cli(&format!("policy set * {words}")).await.stderr, &[why]);
    }
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_takes_permissions_away_and_the_log_says_so() {
    let workflow = "on: push\npermissions: { contents: write, id-token: write }
jobs: { a: { runs-on: linux, steps: [run: 'echo \"url=${ACTIONS_ID_TOKEN_REQUEST_URL:-missing}\"'] } }";
    let team =
        Team::start(workflow, |config| config.identity.issuer = "https://ci.example.com".to_owned()).await;
    team.set("policy set team/demo --permissions contents=read --report-only").await;
    team.push(MAIN).await.says(0, "would not allow the permission `contents: write`").says(0, "url=http");
    team.set("policy set team/demo --permissions contents=read").await;
    team.push(MAIN).await.says(0, "does not allow the permission `id-token: write`").says(0, "url=missing");
    team.node.stop().await;
}
