//! People sign in with a forge or an identity provider, enable repositories, and get their roles from there.

use fixtures::identity_provider::{CLIENT_ID, CLIENT_SECRET, Fault, IdentityProvider};
use fixtures::mock_forge::{MockForge, Role};
use fixtures::{GitServer, PrivateGit};
use serde_json::{Value, json};

use crate::support::{Alone, SECRET};
use crate::teams_support::{Connected, call, let_roles_age};
use crate::web::Browser;

const WORKFLOW: &str = "name: CI
on: {push: , workflow_dispatch: , schedule: [cron: '0 3 1 1 *']}
jobs:
  build:
    runs-on: linux
    steps:
      - run: echo \"by ${{ github.actor }} in ${{ vars.REGION }}\"; test '${{ secrets.OWN }}${{ secrets.SHARED }}' = own-valueshared-value
";
const NONE: Value = Value::Null;

async fn audit(node: &Alone, query: &str) -> Vec<Value> {
    node.get(&format!("/v1/audit?{query}")).await.1["items"].as_array().unwrap().clone()
}

async fn log_of(node: &Alone, run: &Value) -> String {
    let path = format!("/v1/attempts/{}.0/1/log", run["id"].as_str().unwrap());
    node.authorized(reqwest::Method::GET, &path).send().await.unwrap().text().await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn maintainer_enables_a_repository_that_then_builds_and_survives_a_rename() {
    let world = Connected::to_gitlab(&["acme"], 240).await;
    let node = &world.node;
    let repo = world.add_repo("acme/app", WORKFLOW);
    let ada = world.member("ada", "acme", Role::Admin).await.token();
    let bob = world.member("bob", "acme", Role::Write).await.token();
    let enable = "PUT /v1/connections/forge/repos/acme/app";
    assert_eq!(call(node, &bob, enable, NONE).await.0, 403);
    assert_eq!(call(node, &bob, "GET /v1/connections/forge/repos", NONE).await.1["items"], json!([]));
    assert_eq!(
        call(node, &ada, enable, NONE).await,
        (201, json!({ "name": "acme/app", "existed": false, "warnings": [] }))
    );
    node.until_state("the schedule is known", |state| {
        state.triggers.iter().any(|(_, triggers)| triggers.schedules.len() == 1)
    })
    .await;
    assert!(node.store().state().runs.is_empty());

    let value = |text: &str| json!({ "value": text });
    assert_eq!(call(node, &ada, "PUT /v1/repos/acme/app/secrets/OWN", value("own-value")).await.0, 201);
    assert_eq!(call(node, &ada, "PUT /v1/repos/acme/*/secrets/SHARED", value("x")).await.0, 403);
    assert_eq!(node.put("/v1/roles/maintainer/ada", json!({ "repos": ["acme/*"] })).await.0, 200);
    for (path, text) in [
        ("secrets/SHARED", "shared-value"),
        ("secrets/OWN", "hidden"),
        ("secrets/UNUSED", "x"),
        ("variables/REGION", "north"),
    ] {
        assert_eq!(call(node, &ada, &format!("PUT /v1/repos/acme/*/{path}"), value(text)).await.0, 201);
    }
    let warnings = node.put("/v1/repos/Acme/*/secrets/TYPO", value("x")).await.1["warnings"].clone();
    assert_eq!(warnings, json!(["no repository matches \"Acme/*\"; case matters, as in acme/app"]));
    assert_eq!(audit(node, "repo=acme/app&action=variable.").await.len(), 1);
    let commit = world.push(&repo, "bob");
    world.forge.wait_for_status(|told| told.commit == commit && told.state == "success").unwrap();

    assert!(node.put("/v1/policies/acme/app", json!({})).await.0.is_success());

    // Storing the connection again makes the leader look at every repository now.
    world.forge.rename_repo(repo.0, "acme/shop").unwrap();
    assert_eq!(node.put("/v1/connections/forge", json!({})).await.0, 200);
    node.until_state("the repository is renamed", |state| {
        state.find_repo(&"acme/shop".parse().unwrap()).is_some()
    })
    .await;
    assert_eq!(node.get("/v1/policies").await.1["items"][0]["repos"], "acme/shop");
    let dispatch = json!({ "workflow": "ci.yml", "git_ref": "main" });
    assert_eq!(call(node, &bob, "POST /v1/repos/acme/shop/dispatch", dispatch).await.0, 202);
    let run = node.run_until(|run| run["number"] == 2 && !run["outcome"].is_null()).await;
    assert_eq!((&run["outcome"], &run["sender"]), (&json!("succeeded"), &json!("bob")));
    assert!(log_of(node, &run).await.contains("by bob in north"));
    world.push(&repo, "bob");

    let secrets = audit(node, "action=job.secrets").await;
    assert!(secrets[0]["target"].as_str().unwrap().ends_with("/1 OWN SHARED"), "{secrets:?}");
    let enabled = &audit(node, "actor=ADA&repo=acme/*&action=repo.").await[..];
    assert!(
        matches!(enabled, [one] if one["action"] == "repo.enable" && one["address"] == "127.0.0.1"),
        "{enabled:?}"
    );
    assert_eq!(audit(node, "action=denied").await.len(), 2);
    assert!(!Value::from(audit(node, "limit=500").await).to_string().contains("-value"));
    assert_eq!(call(node, &ada, "DELETE /v1/connections/forge/repos/acme/shop", NONE).await.0, 200);
    assert!(world.forge.hooks().is_empty());
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn roles_follow_the_forge_and_outlast_its_outage() {
    let world = Connected::to_gitlab(&["acme"], 1).await;
    let node = &world.node;
    let forge = &world.forge;
    let _repo = world.add_repo("acme/app", WORKFLOW);
    // Every renewal must then refresh the person's token first.
    forge.set_token_seconds(30);
    assert_eq!(node.put("/v1/connections/forge", json!({ "enable_all": ["acme"] })).await.0, 200);
    node.until_state("the triggers are known", |state| !state.triggers.is_empty()).await;
    let mut tokens = Vec::new();
    for name in ["stays", "demoted", "leaves", "blocked"] {
        tokens.push(world.member(name, "acme", Role::Admin).await.token());
    }
    let statuses = async || {
        let mut all = Vec::new();
        for token in &tokens {
            all.push(call(node, token, "GET /v1/repos/acme/app/secrets", NONE).await.0);
        }
        all
    };
    assert_eq!(statuses().await, [200; 4]);
    forge.set_member("acme", "demoted", Some(Role::Read));
    forge.set_member("acme", "leaves", None);
    forge.block_user("blocked");
    let_roles_age(node).await;
    assert_eq!(statuses().await, [200, 403, 401, 401]);
    forge.sign_in_as("leaves");
    let page = Browser::with_connection(node, "forge").await.err().unwrap();
    assert!(page.contains("none of the organisations or groups"), "{page}");
    forge.set_down(true);
    let_roles_age(node).await;
    assert_eq!(statuses().await, [200, 403, 401, 401]);
    fixtures::wait::until("the failed renewal is on the board", async || {
        let health = node.get("/v1/health").await.1;
        let mut tasks = health["tasks"].as_array()?.iter();
        tasks.any(|task| task["name"] == "role_renewal" && !task["failing_since"].is_null()).then_some(())
    })
    .await;
    forge.set_down(false);
    let warnings =
        node.put("/v1/connections/forge", json!({ "groups": ["acmee"] })).await.1["warnings"].to_string();
    assert!(warnings.contains("acmee") && warnings.contains("lose access"), "{warnings}");
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_token_shows_and_statuses_are_sent_once_it_is_replaced() {
    let world = Connected::to_gitlab(&["acme"], 240).await;
    let node = &world.node;
    let forge = &world.forge;
    let repo = world.add_repo("acme/app", WORKFLOW);
    assert_eq!(node.put("/v1/connections/forge/repos/acme/app", NONE).await.0, 201);
    node.until_state("the triggers are known", |state| !state.triggers.is_empty()).await;
    forge.revoke_token(&world.token);
    let (status, problem) = node.put("/v1/connections/forge", json!({ "token": world.token })).await;
    assert!(status == 409 && problem["detail"].as_str().unwrap().contains("401"), "{problem}");
    let commit = world.push(&repo, "bot");
    node.run_until(|run| run["outcome"] == "failed").await;
    node.until_state("the outbox is empty", |state| state.outbox.is_empty()).await;
    let contacts = node.get("/v1/repos/acme/app").await.1["contacts"].clone();
    assert!(
        contacts["status"]["error"].as_str().unwrap().contains("the token was not accepted"),
        "{contacts}"
    );
    assert!(contacts["webhook"]["at"].is_u64() && contacts["webhook"]["error"].is_null(), "{contacts}");
    let (_, check) = node.post("/v1/credential-checks/acme/app", NONE).await;
    assert!(check["fetch_error"].is_null() && check["status_error"].is_string(), "{check}");
    assert_eq!(
        node.put("/v1/connections/forge", json!({ "token": forge.personal_token("bot") })).await.0,
        200
    );
    forge.wait_for_status(|told| told.commit == commit && told.state == "failed").unwrap();
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn github_app_reports_checks_with_annotations_and_reruns_them() {
    let node = Connected::node(240).await;
    let forge = MockForge::github().unwrap();
    let urls = ["/login/hub/callback", "/v1/connections/hub/webhook"].map(|path| node.url(path));
    let app = forge.register_application(&urls[0], &urls[1]).unwrap();
    let workflow =
        "on: push\njobs: {lint: {runs-on: linux, steps: [run: 'echo ::error file=a.rs,line=3::bad; false']}}";
    let git = PrivateGit::named("acme/app", workflow, "", "").unwrap();
    let id = forge.add_repo("acme/app", &git.url());
    forge.set_installed("acme", true);
    let body = json!({
        "kind": "github", "url": forge.url(), "groups": ["acme"], "client_id": app.client_id,
        "client_secret": app.client_secret, "private_key": app.private_key, "webhook_secret": app.webhook_secret,
    });
    let (status, answer) = node.put("/v1/connections/hub", body).await;
    assert_eq!(status, 201, "{answer}");
    forge.add_user("ada");
    forge.set_member("acme", "ada", Some(Role::Admin));
    forge.sign_in_as("ada");
    let commit = git.commit("a.rs", "").unwrap();
    assert_eq!(forge.push(id, "main", &commit, "ada").unwrap(), [200], "the repository is not enabled");
    let ada = Browser::with_connection(&node, "hub").await.unwrap().token();
    assert_eq!(call(&node, &ada, "PUT /v1/connections/hub/repos/acme/app", NONE).await.0, 201);
    assert_eq!(forge.push(id, "main", &git.commit("a.rs", "x").unwrap(), "ada").unwrap(), [202]);
    let check =
        forge.wait_for_check_run(|check| check.conclusion == "failure" && check.name != "troupe").unwrap();
    assert_eq!(
        (&check.annotations[0]["path"], &check.annotations[0]["start_line"]),
        (&json!("a.rs"), &json!(3))
    );
    assert_eq!(forge.request_rerun(&check, "ada").unwrap(), [200]);
    let rerun = node.run_until(|run| run["rerun_by"] == "ada").await;
    forge
        .wait_for_check_run(|check| rerun["id"] == check.external_id && check.conclusion == "failure")
        .unwrap();
    forge.add_user("bob");
    forge.set_member("acme", "bob", Some(Role::Write));
    assert_eq!(forge.request_rerun_of_all(&check, "bob").unwrap(), [200]);
    node.run_until(|run| run["rerun_by"] == "bob").await;
    assert!(forge.statuses().is_empty());
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn identity_provider_admits_listed_groups_and_roles_are_given_to_them() {
    let node = Connected::node(1).await;
    let provider = IdentityProvider::start().unwrap();
    node.add_repo("acme/app").await;
    let body = json!({ "kind": "oidc", "url": provider.url, "groups": ["Staff"], "client_id": CLIENT_ID, "client_secret": CLIENT_SECRET });
    assert_eq!(node.put("/v1/connections/sso", body).await.0, 201);
    provider.sign_in_as("2", "eve", &["guests"]);
    assert!(Browser::with_connection(&node, "sso").await.is_err());
    provider.sign_in_as("1", "ada", &["staff", "ops"]);
    provider.set_fault(Some(Fault::CallbackParameter("state", Some("forged"))));
    assert!(Browser::with_connection(&node, "sso").await.err().unwrap().contains("state"));
    provider.set_fault(None);
    let browser = Browser::with_connection(&node, "sso").await.unwrap().token();
    let results = Vec::from_iter(
        audit(&node, "action=sign_in").await.iter().map(|it| format!("{} {}", it["actor"], it["result"])),
    );
    assert_eq!(results, [r#""ada" "ok""#, r#""" "refused""#, r#""eve" "refused""#]);

    let (_, created) =
        call(&node, &browser, "POST /v1/me/tokens", json!({ "name": "laptop", "right": "admin" })).await;
    let ada = created["token"].as_str().unwrap();
    let submit = json!({ "script": "true" });
    let statuses = async || {
        [
            call(&node, ada, "GET /v1/repos/acme/app", NONE).await.0,
            call(&node, ada, "POST /v1/runs", submit.clone()).await.0,
            call(&node, ada, "POST /v1/nodes/alone/drain", json!({ "drain": false })).await.0,
            call(&node, ada, "GET /v1/tokens", NONE).await.0,
        ]
    };
    assert_eq!(statuses().await, [404, 403, 403, 403]);
    assert_eq!(node.put("/v1/roles/operator/group:Ops", json!({})).await.1["who"], "group:sso:ops");
    assert_eq!(statuses().await, [404, 403, 200, 403]);
    assert_eq!(
        node.put("/v1/roles/developer/ada", json!({ "repos": ["acme/*"], "ad_hoc": true })).await.0,
        200
    );
    assert_eq!(statuses().await, [200, 201, 200, 403]);
    provider.set_groups("1", &["staff"]).unwrap();
    let_roles_age(&node).await;
    assert_eq!(statuses().await, [200, 201, 403, 403]);
    assert_eq!(node.delete("/v1/people/sso:ada").await.0, 200);
    assert_eq!(statuses().await, [401; 4]);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn public_repository_is_readable_without_a_token_and_nothing_else_is() {
    let node = Connected::node(240).await;
    let git = GitServer::start(
        "on: workflow_dispatch\njobs: {a: {runs-on: linux, steps: [run: 'echo by ${{ github.actor }}']}}",
    )
    .unwrap();
    node.put("/v1/repos/open", json!({ "clone_url": git.url(), "webhook_secret": SECRET })).await;
    node.add_repo("closed").await;
    node.post("/v1/repos/open/dispatch", json!({ "workflow": "ci.yml", "git_ref": "main" })).await;
    let run = node.run_until(|run| run["outcome"] == "succeeded").await;
    assert!(log_of(&node, &run).await.contains("by token:bootstrap"));
    let id = run["id"].as_str().unwrap();
    let stranger = Browser::new(&node);
    let shown = [
        "repos/open".to_owned(),
        "runs?repo=open".to_owned(),
        format!("runs/{id}"),
        format!("jobs/{id}.0"),
        format!("attempts/{id}.0/1/log"),
    ];
    let hidden = [
        "repos",
        "repos/closed",
        "repos/absent",
        "runs",
        "runs?repo=closed",
        "nodes",
        "queue",
        "repos/open/variables",
    ];
    for is_public in [false, true, false] {
        assert_eq!(node.put("/v1/visibility/open", json!({ "public": is_public })).await.0, 200);
        let all = shown.iter().map(|path| (path.as_str(), is_public)).chain(hidden.map(|path| (path, false)));
        for (path, is_shown) in all {
            let answers = (
                call(&node, "", &format!("GET /v1/{path}"), NONE).await.0,
                stranger.get(&format!("/{path}")).await.status().as_u16(),
            );
            assert_eq!(answers, if is_shown { (200, 200) } else { (401, 303) }, "{path}");
        }
        assert_eq!(call(&node, "", &format!("POST /v1/runs/{id}/rerun"), NONE).await.0, 401);
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_of_a_repository_is_its_own_and_cannot_reach_the_private_network() {
    let node = Alone::start().await;
    node.add_repo("acme/app").await;
    node.add_repo("other/app").await;
    let (_, created) =
        node.post("/v1/tokens", json!({ "name": "t", "right": "admin", "repos": ["acme/*"] })).await;
    let token = created["token"].as_str().unwrap();
    let rule = json!({ "url": node.url("/chat") });
    for (query, status) in [("", 403), ("?repo=other/app", 404), ("?repo=acme/app", 201)] {
        assert_eq!(
            call(&node, token, &format!("PUT /v1/notifications/chat{query}"), rule.clone()).await.0,
            status
        );
    }
    let wider = json!({ "url": node.url("/chat"), "repos": ["other/app"] });
    assert_eq!(call(&node, token, "PUT /v1/notifications/chat?repo=acme/app", wider).await.0, 400);
    let (_, tested) = call(&node, token, "POST /v1/notifications/chat/test?repo=acme/app", NONE).await;
    assert!(tested["error"].as_str().unwrap().contains("private network"), "{tested}");
    assert_eq!(node.get("/v1/notifications").await.1["items"], json!([]));
    assert_eq!(node.get("/v1/notifications?repo=acme/app").await.1["items"][0]["name"], "chat");
    node.delete("/v1/repos/acme/app").await;
    assert!(node.store().state().rules.is_empty());
    node.stop().await;
}
