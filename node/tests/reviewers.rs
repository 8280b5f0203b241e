//! Forms, pages and commands say when a reviewer cannot approve.

use fixtures::mock_forge::Role;
use serde_json::Value;

use crate::cli_support::{Done, troupe};
use crate::project_support::assert_has;
use crate::teams_support::{Connected, call, ended, let_roles_age};
use crate::web::Browser;

const DEPLOY: &str = "on: push
jobs:
  deploy: { runs-on: linux, environment: production, steps: [run: echo deployed] }";
const SETTINGS: &str = "/settings/labs/app?environment=production";

async fn cli(world: &Connected, token: &str, words: &str) -> Done {
    troupe(&[&world.node.url("")], token, &Vec::from_iter(words.split(' '))).await
}

/// Returns the warnings.
async fn set_rules(world: &Connected, options: &str) -> String {
    let done = cli(world, &world.node.token, &format!("environment set labs/app production {options}")).await;
    assert_eq!(done.code, 0, "{}", done.stderr);
    done.stderr
}

async fn enable(world: &Connected) {
    assert_eq!(world.node.put("/v1/connections/forge/repos/labs/app", Value::Null).await.0, 201);
}

async fn held_job(world: &Connected) -> String {
    let run = world.node.run_until(|run| run["jobs"][0]["state"] == "held").await;
    run["jobs"][0]["id"].as_str().unwrap().to_owned()
}

async fn preview_warnings(world: &Connected, token: &str, job: &str, query: &str) -> String {
    let request = format!("GET /v1/jobs/{job}/deployment{query}");
    let (status, preview) = call(&world.node, token, &request, Value::Null).await;
    assert_eq!(status, 200, "{preview}");
    preview["warnings"].to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn reviewer_who_has_left_does_not_count() {
    let world = Connected::to_gitlab(&["labs"], 1).await;
    let repo = world.add_repo("labs/app", DEPLOY);
    enable(&world).await;
    let ann = world.member("ann", "labs", Role::Write).await;
    let bob = world.member("bob", "labs", Role::Write).await;
    let warned = set_rules(&world, "--reviewer ann --reviewer bob --prevent-self-review").await;
    assert!(!warned.contains("warning"), "{warned}");

    world.push(&repo, "ann");
    let job = held_job(&world).await;
    assert!(!preview_warnings(&world, &ann.token(), &job, "").await.contains("no_approver"));

    let token_of_bob = bob.token();
    world.forge.set_member("labs", "bob", None);
    let_roles_age(&world.node).await;
    assert_eq!(call(&world.node, &token_of_bob, "GET /v1/me", Value::Null).await.0, 401);

    let has_left = "reviewer forge:bob has left";
    assert_has(&preview_warnings(&world, &ann.token(), &job, "").await, &["no_approver", has_left]);
    assert_has(&ann.page(&format!("/jobs/{job}/approve")).await, &["Nobody can approve it", has_left]);
    assert_has(&ann.page("/deployments/labs/app").await, &[has_left]);
    assert_has(&cli(&world, &ann.token(), "environment show labs/app production").await.stderr, &[has_left]);

    // Anyone may read the reason of a public repository's job.
    let why = cli(&world, &ann.token(), &format!("why {job}")).await.text();
    assert_has(&why, &["nobody can approve it", "troupe environment edit labs/app production --reviewer"]);
    assert!(!why.contains("bob"), "{why}");

    let cy = world.member("cy", "labs", Role::Write).await;
    set_rules(&world, "--reviewer ann --reviewer cy").await;
    assert_eq!(cli(&world, &cy.token(), &format!("job approve {job}")).await.code, 0);
    ended(&world.node, 1).await;

    set_rules(&world, "--reviewer ann --reviewer bob").await;
    assert_has(
        &preview_warnings(&world, &ann.token(), &job, "?rollback=true").await,
        &["no_approver", has_left],
    );
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn saving_a_reviewer_who_cannot_approve_warns_and_summaries_are_true() {
    let world = Connected::to_gitlab(&["labs"], 240).await;
    let repo = world.add_repo("labs/app", DEPLOY);
    enable(&world).await;
    world.forge.add_user("ann");
    world.member("rita", "labs", Role::Read).await;
    let admin = Browser::with_token(&world.node, &world.node.token).await;

    let saved = admin.submit("/settings/labs/app?form=environment", "name=production&reviewers=rita").await;
    assert_has(&admin.page(&saved).await, &["Nobody can approve its jobs", "forge:rita lacks a developer"]);
    world.push(&repo, "ann");
    let job = held_job(&world).await;
    assert_has(&preview_warnings(&world, &world.node.token, &job, "").await, &["no_approver", "forge:rita"]);

    let unknown = "group:forge:nobody has no member who has signed in";
    assert_has(
        &set_rules(&world, "--reviewer group:nobody").await,
        &["nobody can approve its jobs", unknown],
    );
    assert_has(&preview_warnings(&world, &world.node.token, &job, "").await, &["no_approver", unknown]);

    set_rules(&world, "--no-approval").await;
    let page = admin.page(SETTINGS).await;
    assert!(
        page.contains("Needs no approval, so its reviewers are not asked") && !page.contains("Reviewers: ")
    );

    set_rules(&world, "--no-reviewer --prevent-self-review").await;
    assert_has(&admin.page(SETTINGS).await, &["Needs no approval, so preventing self-review has no effect"]);
    world.node.stop().await;
}
