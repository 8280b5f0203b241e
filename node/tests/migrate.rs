//! `troupe migrate` and its page, from the plan over the shadow to the move.

use fixtures::mock_forge::{Actions, Environment, Values};
use serde_json::{Value, json};

use crate::github_support::{FILE, OnGitHub};
use crate::project_support::assert_has;
use crate::web::Browser;

const WORKFLOW: &str = "on: push
permissions: { contents: write }
jobs:
  test:
    runs-on: linux
    steps:
      - run: echo \"number=$GITHUB_RUN_NUMBER in ${{ vars.REGION }} for ${{ vars.COMPANY }} key=${{ secrets.KEY != '' }}\"; test '${{ github.token }}'
  deploy: { runs-on: linux, environment: production, steps: [run: 'true'] }";

fn values(variable: (&str, &str), secret: &str) -> Values {
    Values {
        variables: [(variable.0.to_owned(), variable.1.to_owned())].into(),
        secrets: vec![secret.to_owned()],
    }
}

fn run_on_github(number: u64, commit: &str, conclusion: &str) -> Value {
    json!({
        "path": FILE, "run_number": number, "event": "push", "head_sha": commit, "conclusion": conclusion,
        "run_started_at": "2026-01-01T10:00:00Z", "updated_at": "2026-01-01T10:03:20Z",
        "html_url": format!("https://github.example/runs/{number}"),
    })
}

async fn start() -> OnGitHub {
    let world = OnGitHub::connect(WORKFLOW).await;
    let others = [
        ("mac.yml", "on: workflow_dispatch\njobs: { test: { runs-on: macos-14, steps: [run: 'true'] } }"),
        ("plain.yml", "on: workflow_dispatch\njobs: { test: { runs-on: linux, steps: [run: 'true'] } }"),
    ];
    for (file, text) in others {
        let commit = world.git.commit(&format!(".github/workflows/{file}"), text).unwrap();
        world.forge.set_head(world.id, "main", &commit).unwrap();
    }
    let reviewers = json!([{ "type": "Team", "reviewer": { "id": 9, "slug": "ops" } }, { "type": "User", "reviewer": { "id": 77, "login": "Cy" } }]);
    let description = json!({
        "name": "production",
        "protection_rules": [{ "type": "wait_timer", "wait_timer": 5 }, { "type": "required_reviewers", "prevent_self_review": true, "reviewers": reviewers }],
        "deployment_branch_policy": { "protected_branches": false, "custom_branch_policies": true },
    });
    let production = Environment {
        description,
        branch_patterns: vec!["main".to_owned(), "release/*".to_owned()],
        values: values(("HOST", "example.com"), "DEPLOY_KEY"),
    };
    let actions = Actions {
        values: values(("REGION", "north"), "KEY"),
        of_organization: values(("COMPANY", "Acme"), "UNUSED"),
        environments: vec![production],
        runs: vec![run_on_github(41, &"1".repeat(40), "success")],
        ..Actions::default()
    };
    world.forge.change_repo(world.id, |repo| repo.actions = actions).unwrap();
    world.forge.grant_to_app("contents", "write");
    world.forge.grant_to_app("administration", "read");
    world
}

#[tokio::test(flavor = "multi_thread")]
async fn repository_is_planned_runs_in_shadow_and_moves() {
    let world = start().await;
    let plan = world.troupe("migrate acme").await;
    let lines = [
        "enter the secret KEY",
        "add a machine with macOS for macos-14",
        "plain.yml: runs here",
        "variable COMPANY",
        "variable production/HOST",
        "run number 41",
        "troupe secret set acme/app DEPLOY_KEY --environment 'production'",
        "cy can review for production only after",
    ];
    assert_has(&plan.text(), &lines);
    assert!(world.node.store().state().repos.is_empty() && !plan.text().contains("UNUSED"));

    assert_eq!(world.troupe("migrate acme/app --shadow").await.code, 0);
    let environment = world.node.get("/v1/repos/acme/app/environments").await.1.to_string();
    assert_has(
        &environment,
        &["refs/heads/release/*", "\"wait_seconds\":300", "acme/ops", "\"prevent_self_review\":true"],
    );
    assert!(
        world
            .node
            .put("/v1/repos/acme/app/secrets/KEY", json!({ "value": "a-long-key" }))
            .await
            .0
            .is_success()
    );
    for (number, conclusion) in [(1, "success"), (2, "failure")] {
        let (commit, _) = world.push("ada");
        let (run, log) = world.ended(number).await;
        assert_has(&log, &["in north for Acme key=false"]);
        assert_eq!(
            (&run["outcome"], &run["jobs"][1]["outcome"]),
            (&json!("succeeded"), &json!("skipped")),
            "{run}"
        );
        world
            .forge
            .change_repo(world.id, |repo| {
                repo.actions.runs.insert(0, run_on_github(50 + number, &commit, conclusion))
            })
            .unwrap();
    }
    let of_jobs =
        Vec::from_iter(world.forge.token_requests().into_iter().filter(|one| one["repositories"].is_array()));
    assert!(of_jobs.len() == 2 && !json!(of_jobs).to_string().contains("write"), "{of_jobs:?}");
    let compared = world.troupe("migrate acme/app").await.text();
    assert_has(
        &compared,
        &["ci.yml  1     0 ", "success here, but failure in https://github.example/runs/52"],
    );

    assert_eq!(world.troupe("migrate acme/app --apply").await.code, 0);
    assert_has(&world.troupe("migrate acme --shadow").await.text(), &["it reports from here already"]);
    let (commit, _) = world.push("ada");
    let check = world.forge.wait_for_check_run(|check| check.conclusion == "success").unwrap();
    assert!(
        world.forge.check_runs().iter().all(|check| check.commit == commit),
        "{check:?}: the shadow has reported"
    );
    let run = world.node.run_until(|run| run["commit"] == commit).await;
    let log = world.troupe(&format!("logs {}.0", run["id"].as_str().unwrap())).await.text();
    assert_has(&log, &["number=53 in north for Acme key=true"]);
    assert_eq!(run["jobs"][1]["state"], "held");
    assert_eq!(world.troupe("run show acme/app#ci.yml:53 --json").await.json()["id"], run["id"]);
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn page_plans_and_moves_an_organisation() {
    let world = start().await;
    let browser = Browser::with_token(&world.node, &world.node.token).await;
    let path = "/migrate?target=acme";
    assert_has(&browser.page(path).await, &["acme/app", "enter the secret KEY", "variable REGION"]);
    let form = format!("{}&repos=acme/app&mode=shadow&secrets=on", browser.fields(path).await);
    assert_eq!(browser.post(path, &form).await.status(), 200);
    world.node.put("/v1/repos/acme/app/secrets/KEY", json!({ "value": "a-long-key" })).await;
    world.push("ada");
    assert_has(&world.ended(1).await.1, &["number=42 in north for Acme key=true"]);
    assert_has(&browser.page("/repos/acme/app").await, &["shadow"]);
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn enabling_names_what_stays_in_the_forge() {
    let world = start().await;
    let warnings = world.troupe("repo enable acme/app").await.stderr;
    assert_has(
        &warnings,
        &["variables COMPANY, REGION", "troupe migrate acme/app --apply", "secrets KEY, UNUSED"],
    );
    assert_eq!(world.troupe("migrate acme/app --apply").await.code, 0);
    assert_eq!(world.troupe("secret set acme/app KEY --body long-value").await.code, 0);
    let warnings = world.troupe("repo enable acme/app").await.stderr;
    assert!(warnings.contains("secrets UNUSED") && !warnings.contains("variables"), "{warnings}");
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn enabling_keeps_the_rules_of_environments_once() {
    let world = start().await;
    let environments = async || world.node.get("/v1/repos/acme/app/environments").await.1.to_string();
    assert_has(
        &world.troupe("repo enable acme/app").await.stderr,
        &["cy can review for production only after"],
    );
    assert_has(&environments().await, &["refs/heads/release/*", "\"wait_seconds\":300", "acme/ops"]);
    world.push("ada");
    world.node.run_until(|run| run["jobs"][1]["state"] == "held").await;

    assert_eq!(world.troupe("environment remove acme/app production").await.code, 0);
    assert_eq!(world.troupe("repo enable acme/app").await.code, 0);
    assert!(!environments().await.contains("production"));
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn repository_is_not_enabled_while_its_rules_are_unknown() {
    let world = start().await;
    world.forge.set_app_permissions(json!({ "metadata": "read", "contents": "read", "checks": "write" }));
    world.restart_watcher().await;
    assert_has(&world.troupe("repo enable acme/app").await.stderr, &["let the App read Actions"]);
    assert!(world.node.store().state().repos.is_empty());
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_names_the_protections_that_the_move_would_lose() {
    let world = start().await;
    let limit = |repo: &mut fixtures::mock_forge::Repo| {
        repo.actions.selected_actions =
            Some(json!({ "github_owned_allowed": true, "patterns_allowed": ["docker/*"] }));
        let policy = |name, enforcement| json!({ "name": name, "enforcement": enforcement });
        repo.actions.policies = vec![policy("Only pushes", "active"), policy("On trial", "evaluate")];
    };
    world.forge.change_repo(world.id, limit).unwrap();

    let plan = world.troupe("migrate acme/app").await;
    let said = plan.text() + &plan.stderr;
    let lines = ["--actions 'acme/*,actions/*,github/*,docker/*'", "\"Only pushes\""];
    assert_has(&said, &lines);
    assert!(!said.contains("On trial"), "{said}");
    world.node.stop().await;
}
