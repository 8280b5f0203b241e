//! Names in a workflow that nearly match one that exists.

use serde_json::json;

use crate::project_support::assert_has;
use crate::setup_support::MAIN;
use crate::teams_support::Connected;
use crate::trust_support::Team;

#[tokio::test(flavor = "multi_thread")]
async fn run_names_what_is_misspelled_but_no_secret_that_exists() {
    let workflow = "on: push
jobs:
  publish:
    runs-on: linux
    environment: prodution
    steps: [run: 'echo ${{ secrets.npm_tokn }} ${{ secrets.OPTIONAL }} ${{ vars.REGOIN }} ${{ vars.REGION2 }} ${{ vars.BUCKET_US }}']";
    let team = Team::start(workflow, |_| {}).await;
    team.node.put("/v1/repos/team%2Fdemo/secrets/NPM_TOKEN", json!({ "value": "hunter22" })).await;
    team.set("variable set team/demo REGION north").await;
    team.set("variable set team/demo BUCKET_EU logs").await;
    team.set("environment set team/demo production --approval").await;

    let warnings = team.push(MAIN).await.run["warnings"].clone();
    assert_eq!(warnings.as_array().unwrap().len(), 3, "{warnings}");
    assert_has(&warnings.to_string(), &["secret NPM_TOKN is not set", "did you mean REGION?", "production"]);
    assert!(!warnings.to_string().contains("NPM_TOKEN"));
    assert_has(&team.cli("run watch team/demo#1").await.stderr, &["warning: the secret NPM_TOKN is not set"]);

    team.set("repo visibility team/demo public").await;
    team.commit_at(MAIN, "now public");
    let public = team.push(MAIN).await.run["warnings"].to_string();
    assert_has(&public, &["troupe environment list", "troupe variable list"]);
    assert!(!public.contains("production") && !public.contains("REGION"), "{public}");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_show_one_cause_once_and_name_a_guessed_command() {
    let workflow = "on: push
jobs:
  test:
    runs-on: linux
    strategy: { fail-fast: false, matrix: { db: [a, b, c] } }
    steps: [run: 'echo \"::error::total%0Ais $((1800 - 1))\"; exit 1']";
    let team = Team::start(workflow, |_| {}).await;
    let run = team.push(MAIN).await.run["id"].as_str().unwrap().to_owned();

    let failed = team.set(&format!("logs {run} --failed")).await;
    assert_eq!((failed.matches("is 1799").count(), failed.matches("==> ").count()), (1, 3), "{failed}");
    assert_has(&team.cli(&format!("run show {run}")).await.text(), &["total is 1799"]);
    assert_has(&team.cli("rerun 1").await.stderr, &["troupe run rerun"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_to_a_missing_organisation_has_a_problem_until_it_is_mended() {
    let world = Connected::to_gitlab(&["acme"], 240).await;
    world.forge.add_user("ada");
    let set_groups =
        async |groups| world.node.put("/v1/connections/forge", json!({ "groups": groups })).await.1;

    let warnings = set_groups(["acne", "ada"]).await["warnings"].to_string();
    assert_has(&warnings, &["no organisation", "Did you mean", "acme"]);
    let has_problem = |list: &serde_json::Value| list["items"][0]["problem"].is_string();
    let listed = world.node.get_until("/v1/connections", "has a problem", has_problem).await;
    let problem = listed["items"][0]["problem"].to_string();
    assert!(problem.contains("acne") && !problem.contains("acme") && !problem.contains("ada"), "{problem}");

    set_groups(["acme", "ada"]).await;
    world.node.get_until("/v1/connections", "has no problem", |list| !has_problem(list)).await;
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_say_what_waits_for_approval_and_where_secrets_are() {
    let workflow =
        "on: push\njobs: { deploy: { runs-on: linux, environment: production, steps: [run: ls] } }";
    let team = Team::start(workflow, |_| {}).await;
    team.set("environment set team/demo production --approval").await;
    team.set("secret set team/demo KEY --environment production --body hunter22").await;
    team.send("push", &team.push_of(MAIN, "ada")).await;
    team.node.run_until(|run| run["needs_review"] == true).await;

    let runs = team.cli("runs").await;
    assert_has(&runs.text(), &[" open "]);
    assert_has(&runs.stderr, &["open, but waiting for approval: team/demo#1"]);
    for command in ["secret list team/demo", "secret show team/demo KEY"] {
        assert_has(&team.cli(command).await.stderr, &["--environment for the secrets of production"]);
    }
    team.node.stop().await;
}
