//! Cases in which people, or changes in the forge, could get around a protection.

use fixtures::identity_provider::{CLIENT_ID, CLIENT_SECRET, IdentityProvider};
use fixtures::mock_forge::Role;
use serde_json::{Value, json};

use crate::project_support::assert_has;
use crate::setup_support::MAIN;
use crate::shells::configure;
use crate::teams_support::{Connected, call};
use crate::trust_support::Team;
use crate::web::Browser;

const DEPLOY: &str = "on: [push, workflow_dispatch]
jobs:
  deploy: { runs-on: linux, environment: production, steps: [run: echo deployed] }";

/// Connects an identity provider, and returns the token of somebody who has signed in with it.
pub async fn person_of(team: &Team, provider: &IdentityProvider, name: &str) -> String {
    let body = json!({ "kind": "oidc", "url": provider.url, "groups": ["staff"], "client_id": CLIENT_ID, "client_secret": CLIENT_SECRET });
    assert_eq!(team.node.put("/v1/connections/sso", body).await.0, 201);
    provider.sign_in_as("1", name, &["staff"]);
    Browser::with_connection(&team.node, "sso").await.unwrap().token()
}

/// Stores the connection again, which makes the leader look at every repository.
async fn look_at_forge(world: &Connected, groups: &[&str]) {
    let (status, answer) = world.node.put("/v1/connections/forge", json!({ "groups": groups })).await;
    assert_eq!(status, 200, "{answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn person_who_cannot_be_told_from_the_pusher_does_not_approve() {
    let team = Team::start(DEPLOY, configure).await;
    let provider = IdentityProvider::start().unwrap();
    let ann = person_of(&team, &provider, "ann@example.com").await;
    team.set("role add developer ann@example.com --repo team/demo").await;
    team.set("environment set team/demo production --approval --prevent-self-review").await;
    team.send("push", &team.push_of(MAIN, "ann")).await;
    let run = team.node.run_until(|run| run["jobs"][0]["state"] == "held").await;
    let approve = format!("POST /v1/jobs/{}/approve", run["jobs"][0]["id"].as_str().unwrap());
    let (status, answer) = call(&team.node, &ann, &approve, Value::Null).await;
    assert_eq!(status, 409, "{answer}");
    assert_has(&answer.to_string(), &["cannot be told from the pusher"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_changes_weights_but_no_image() {
    let team = Team::start(DEPLOY, configure).await;
    let provider = IdentityProvider::start().unwrap();
    let operator = person_of(&team, &provider, "otto").await;
    team.set("role add operator otto").await;
    let set = async |repo: Value| {
        call(&team.node, &operator, "PUT /v1/queue/policy", json!({ "repos": { "team/demo": repo } })).await
    };
    assert_eq!(set(json!({ "weight": 2 })).await.0, 200);
    assert_has(
        &set(json!({ "image": "other" })).await.1.to_string(),
        &["only an administrator can change an image"],
    );
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn repository_keeps_all_when_it_is_archived_or_changes_its_owner() {
    let world = Connected::to_gitlab(&["labs"], 240).await;
    let node = &world.node;
    let repo = world.add_repo("labs/app", DEPLOY);
    assert_eq!(node.put("/v1/connections/forge/repos/labs/app", Value::Null).await.0, 201);
    node.put("/v1/repos/labs/*/secrets/SHARED", json!({ "value": "shared-value" })).await;
    node.put("/v1/policies/labs/*", json!({})).await;
    node.post("/v1/network/lists/works/*?environment=staging", json!({ "add": [], "mode": "off" })).await;
    for (repos, hosts) in [("labs/*", json!(["*.a.test:443"])), ("labs/app", json!(["x.a.test", "b.test"]))] {
        node.post(&format!("/v1/network/lists/{repos}?environment=staging"), json!({ "add": hosts })).await;
    }
    node.put("/v1/repos/labs/app/environments/production", json!({ "approval": true })).await;
    let until_inactive = async |name: &str, why: Value| {
        node.get_until(&format!("/v1/repos/{name}"), "the forge was read", |repo| {
            repo["name"] == name && repo["inactive"] == why
        })
        .await
    };
    let dispatch = async |name: &str| {
        node.post(&format!("/v1/repos/{name}/dispatch"), json!({ "workflow": "ci.yml", "git_ref": "main" }))
            .await
    };
    assert_eq!(dispatch("labs/app").await.0, 202);

    world.forge.change_repo(repo.0, |repo| repo.is_archived = true).unwrap();
    look_at_forge(&world, &["labs"]).await;
    until_inactive("labs/app", json!("archived")).await;
    assert_has(&dispatch("labs/app").await.1.to_string(), &["archived in its forge"]);

    world.forge.rename_organization("labs", "works");
    world.forge.rename_repo(repo.0, "works/app").unwrap();
    world.forge.change_repo(repo.0, |repo| repo.is_archived = false).unwrap();
    world.forge.set_member("works", "bot", Some(Role::Admin));
    look_at_forge(&world, &["works"]).await;
    until_inactive("works/app", Value::Null).await;
    assert_eq!(node.get("/v1/policies").await.1["items"][0]["repos"], "works/*");
    let lists = node.get("/v1/network/lists").await.1["lists"].take();
    assert_eq!([&lists[0]["repos"], &lists[1]["repos"]], ["works/*", "works/app"]);
    assert_eq!(lists[0]["mode"], "block");
    assert_has(&node.get("/v1/repos/works/*/secrets").await.1.to_string(), &["SHARED"]);

    world.forge.rename_repo(repo.0, "other/app").unwrap();
    world.forge.set_member("other", "bot", Some(Role::Admin));
    look_at_forge(&world, &["works"]).await;
    until_inactive("works/app", json!("moved")).await;
    look_at_forge(&world, &["works", "other"]).await;
    assert_eq!(node.put("/v1/connections/forge/repos/other/app", Value::Null).await.0, 200);
    assert_eq!(node.get("/v1/policies").await.1["items"][0]["repos"], "other/app");
    let lists = node.get("/v1/network/lists?repos=other/app").await.1["lists"].take();
    assert_eq!(lists[0]["hosts"], json!(["x.a.test:443"]), "the old owner's list still narrows its own");
    assert_eq!(dispatch("other/app").await.0, 202);
    node.run_until(|run| run["number"] == 2 && run["jobs"][0]["state"] == "held").await;
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn group_that_takes_the_name_of_a_listed_one_lets_nobody_in() {
    let world = Connected::to_gitlab(&["labs", "works"], 240).await;
    world.member("ann", "labs", Role::Write).await;
    world.forge.rename_organization("labs", "former");
    world.forge.add_user("eve");
    world.forge.set_member("labs", "eve", Some(Role::Admin));
    world.forge.sign_in_as("eve");
    let refusal = Browser::with_connection(&world.node, "forge").await.err().unwrap();
    assert_has(&refusal, &["labs is not the group that had this name"]);

    look_at_forge(&world, &["works"]).await;
    look_at_forge(&world, &["works", "labs"]).await;
    assert!(Browser::with_connection(&world.node, "forge").await.is_ok());
    world.node.stop().await;
}
