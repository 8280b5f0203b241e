//! With no setting changed, nothing is destroyed or granted by the way, and green means tested.

use fixtures::identity_provider::IdentityProvider;
use serde_json::{Value, json};

use crate::job_schedules::tick;
use crate::project_support::assert_has;
use crate::shells::configure;
use crate::teams_support::call;
use crate::trust_support::Team;
use crate::verdicts_of_teams::person_of;

const WORKFLOW: &str = "on: push\njobs: { test: { runs-on: linux, steps: [run: 'true'] } }";

#[tokio::test(flavor = "multi_thread")]
async fn script_deletes_no_secret_without_a_flag() {
    let team = Team::start(WORKFLOW, configure).await;
    team.set("environment set team/demo live").await;
    for path in ["/v1/repos/team/demo/secrets/KEY", "/v1/repos/team/demo/secrets/KEY?environment=live"] {
        let (status, answer) = team.node.put(path, json!({ "value": "hunter2" })).await;
        assert!(status.is_success(), "{answer}");
    }
    let names = async |query: &str| {
        team.node.get(&format!("/v1/repos/team/demo/secrets{query}")).await.1["names"].take()
    };

    let other = format!("repo add team/demo {}", team.url("team/other"));
    for (words, flag) in [
        ("repo remove team/demo", "--yes"),
        ("repo remove team/demo --json", "--yes"),
        ("environment remove team/demo live", "--yes"),
        (&other, "--replace"),
    ] {
        let refused = team.cli(words).await;
        assert_eq!(refused.code, 4, "{words}: {}", refused.text());
        assert_has(&refused.stderr, &[flag]);
        assert_eq!([names("").await, names("?environment=live").await], [json!(["KEY"]), json!(["KEY"])]);
    }

    team.set("environment remove team/demo live --yes").await;
    team.set(&format!("{other} --replace")).await;
    assert_eq!(names("").await, json!([]));
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn adding_a_role_adds_and_editing_replaces() {
    let team = Team::start(WORKFLOW, configure).await;
    person_of(&team, &IdentityProvider::start().unwrap(), "ann@example.com").await;
    let repos = async || team.node.get("/v1/roles").await.1["items"][0]["repos"].take();

    team.set("role add developer ann@example.com --repo team/demo").await;
    team.set("role add developer ann@example.com --repo team/other").await;
    assert_eq!(repos().await, json!(["team/demo", "team/other"]));

    team.set("role edit developer ann@example.com --repo team/other").await;
    assert_eq!(repos().await, json!(["team/other"]));

    let refused = team.cli("role edit viewer ann@example.com --repo team/other").await;
    assert_has(&refused.stderr, &["does not have the role viewer"]);
    assert_eq!(team.node.store().state().roles.len(), 1);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn request_that_is_sent_twice_creates_one_token() {
    let team = Team::start(WORKFLOW, configure).await;
    let before = team.node.store().state().tokens.len();
    let mut successes = Vec::new();
    for _ in 0..2 {
        let request = team.node.authorized(reqwest::Method::POST, "/v1/tokens");
        let request =
            request.header("idempotency-key", "once").json(&json!({ "name": "a", "right": "read" }));
        successes.push(request.send().await.unwrap().status().is_success());
    }
    assert_eq!(successes, [true, false]);
    assert_eq!(team.node.store().state().tokens.len(), before + 1);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn schedule_ends_with_the_personal_token_that_made_it() {
    let team = Team::start(WORKFLOW, configure).await;
    let provider = IdentityProvider::start().unwrap();
    let browser = person_of(&team, &provider, "ann@example.com").await;
    team.set("role add developer ann@example.com --ad-hoc").await;
    let (_, token) =
        call(&team.node, &browser, "POST /v1/me/tokens", json!({ "name": "laptop", "right": "submit" }))
            .await;
    let add = ["schedule", "add", "nightly", "true", "--cron", "@yearly"];
    let added =
        crate::cli_support::troupe(&[&team.node.url("")], token["token"].as_str().unwrap(), &add).await;
    assert_eq!(added.code, 0, "{}", added.stderr);
    let due = team.node.store().state().now.plus_millis(1);
    tick(&team.node, due).await;
    assert_eq!(team.node.store().state().runs.len(), 1);

    let revoke = format!("DELETE /v1/me/tokens/{}", token["id"].as_str().unwrap());
    let (_, revoked) = call(&team.node, &browser, &revoke, Value::Null).await;
    assert_eq!(revoked["stopped_schedules"], json!(["nightly"]), "{revoked}");
    assert_has(&team.set("schedule list").await, &["its token was revoked"]);
    tick(&team.node, due.plus_millis(1)).await;
    assert_eq!(team.node.store().state().runs.len(), 1);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pull_request_of_a_fork_gets_no_variables() {
    let workflow = "on: pull_request\njobs: { a: { runs-on: linux, name: \"<${{ vars.HOST }}>\", steps: [run: 'true'] } }";
    let team = Team::start(workflow, configure).await;
    team.set("variable set team/demo HOST db.internal").await;
    let head = team.commit_at("refs/pull/7/head", "a change");
    team.in_git(&["branch", "topic", &head]);

    for (from, name) in [("team/demo", "<db.internal>"), ("eve/demo", "<>")] {
        let runs = team.send("pull_request", &team.pull_request(7, from)).await;
        let (_, run) = team.node.get(&format!("/v1/runs/{}", runs[0])).await;
        assert_eq!(run["jobs"][0]["name"], name, "{run:#}");
    }
    team.node.stop().await;
}
