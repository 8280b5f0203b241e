//! The pages of repositories, commits and pull requests.

use fixtures::identity_provider::{CLIENT_ID, CLIENT_SECRET, IdentityProvider};
use serde_json::json;

use crate::project_support::{assert_has, id};
use crate::trust_support::{FILE, Team};
use crate::web::Browser;

const CI: &str = "name: CI
on: [push, pull_request]
jobs:
  test:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: |
          if grep -q broken NOTE; then echo '--- FAIL: TestCart (0.00s)'; echo FAIL; exit 1; fi
";

/// Returns the commit, and the id of its finished run.
async fn push_main(team: &Team, note: &str) -> (String, String) {
    let commit = team.git.commit("NOTE", note).unwrap();
    (commit, id(&team.push("refs/heads/main").await.run).to_owned())
}

/// Returns the box at the top of a page.
fn answer(page: &str) -> &str {
    page.split_once("id=\"answer\"").unwrap().1.split_once("</section>").unwrap().0
}

#[tokio::test(flavor = "multi_thread")]
async fn repository_says_whether_main_is_green_and_since_when_it_is_red() {
    let team = Team::start(CI, |_| {}).await;
    let browser = Browser::with_token(&team.node, &team.node.token).await;
    let page = async || browser.page("/repos/team/demo").await;
    assert_has(&browser.page("/repos").await, &["has no result yet"]);
    assert_has(&page().await, &["Workflows appear here"]);
    push_main(&team, "fine").await;
    team.commit_at("refs/heads/topic", "broken");
    team.push("refs/heads/topic").await;
    assert_has(answer(&page().await), &["main is green", "all checks have passed"]);
    assert_has(&browser.page("/repos").await, &["main is green"]);
    assert_has(&browser.page("/branches/team/demo?name=TOP").await, &["topic", "checks have failed (CI)"]);

    let (first, first_run) = push_main(&team, "broken once").await;
    let (_, second_run) = push_main(&team, "broken twice").await;
    let since = format!("failing since <a href=\"/commit/team/demo/{first}\"");
    assert_has(answer(&page().await), &["main is red", &since, "by ann"]);
    assert_has(&page().await, &["TestCart", &second_run]);
    assert_has(&browser.page("/repos").await, &["main is red: CI"]);
    for run in [first_run, second_run] {
        assert_eq!(team.node.delete(&format!("/v1/runs/{run}")).await.0, 200);
    }
    assert_has(answer(&page().await), &["main is red", &since]);
    push_main(&team, "mended").await;
    assert_has(answer(&page().await), &["main is green"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nightly_success_is_not_the_last_pass_of_failing_pushes() {
    let cron = "0 3 1 1 *";
    let workflow = CI
        .replace("[push, pull_request]", &format!("{{push: , schedule: [cron: '{cron}']}}"))
        .replace("if grep", "if test $GITHUB_EVENT_NAME = push && grep");
    let team = Team::start(&workflow, |_| {}).await;
    let (passed, _) = push_main(&team, "fine").await;
    push_main(&team, "broken").await;
    let state = team.node.store().state();
    let (repo, triggers) = state.triggers.iter().next().unwrap();
    let tick = state_machine::Tick {
        id: domain::DeliveryId(u128::MAX),
        repo: *repo,
        path: FILE.into(),
        cron: cron.into(),
        zone: String::new(),
        due: domain::Timestamp(triggers.schedules[0].last.0 + 1),
    };
    team.node.store().propose(tick.into()).await.unwrap();
    team.node.run_until(|run| run["event"] == "schedule" && run["outcome"] == "succeeded").await;

    let browser = Browser::with_token(&team.node, &team.node.token).await;
    let last_pass = format!("It last passed on <a href=\"/commit/team/demo/{passed}\"");
    assert_has(answer(&browser.page("/repos/team/demo").await), &["main is red", &last_pass]);
    let runs = browser.page("/runs").await;
    assert_has(&runs, &[">schedule<"]);
    assert!(!runs.contains(cron), "a scheduled run is named after its workflow");

    let scheduled = team.node.run_until(|run| run["event"] == "schedule").await;
    assert_eq!(scheduled["title"], cron, "scripts read the schedule here");
    assert_eq!(scheduled["display_title"], scheduled["name"]);
    let shown = team.cli(&format!("run view {}", id(&scheduled))).await.text();
    let with_cron = Vec::from_iter(shown.lines().filter(|line| line.contains(cron)));
    assert!(matches!(with_cron[..], [line] if line.starts_with("schedule:")), "{shown}");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_has_all_its_checks_and_a_rerun_takes_the_place_of_its_run() {
    let team = Team::start(CI, |_| {}).await;
    let browser = Browser::with_token(&team.node, &team.node.token).await;
    let lint = "name: Lint <i>\non: push\njobs: {lint: {runs-on: linux, steps: [run: test $GITHUB_RUN_ATTEMPT = 2]}}";
    let commit = team.git.commit(".github/workflows/lint.yml", lint).unwrap();
    let runs = team.send("push", &team.push_of("refs/heads/main", "ann")).await;
    for run in &runs {
        team.node.finished(run).await;
    }
    let path = format!("/commit/team/demo/{}", commit[..8].to_uppercase());
    assert_has(&browser.page(&path).await, &["Checks have failed (Lint &lt;i&gt;)", &runs[0], &runs[1]]);

    let failed = team.node.run_until(|run| run["outcome"] == "failed").await;
    let (_, rerun) = team.node.post(&format!("/v1/runs/{}/rerun", id(&failed)), json!({})).await;
    team.node.finished(id(&rerun)).await;
    let page = browser.page(&path).await;
    assert_has(&page, &["All checks have passed", id(&rerun), "attempt 2"]);
    assert!(!page.contains(id(&failed)), "{page}");

    assert_has(
        &browser.page(&format!("/commit/team/demo/{}", "0".repeat(40))).await,
        &["No checks have run"],
    );
    for (path, status) in
        [("/commit/team/demo/main", 400), ("/commit/team/demo/00000000", 404), ("/pull/team/demo/9", 404)]
    {
        assert_eq!(browser.get(path).await.status(), status, "{path}");
    }
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pull_request_shows_its_newest_commit_and_whose_failure_it_is() {
    let team = Team::start(CI, |_| {}).await;
    let browser = Browser::with_token(&team.node, &team.node.token).await;
    push_main(&team, "fine").await;
    let event = |action: &str| {
        team.in_git(&["branch", "-f", "topic", "refs/pull/7/head"]);
        let mut event = team.pull_request(7, "team/demo");
        event["action"] = action.into();
        event["pull_request"]["title"] = "Give a discount".into();
        event
    };
    let first = team.commit_at("refs/pull/7/head", "good");
    let passed = team.run("pull_request", &event("opened")).await.run;
    team.commit_at("refs/pull/7/head", "broken");
    team.run("pull_request", &event("synchronize")).await;
    let (_, rerun) = team.node.post(&format!("/v1/runs/{}/rerun", id(&passed)), json!({})).await;
    team.node.finished(id(&rerun)).await;

    let page = browser.page("/pull/team/demo/7").await;
    assert_has(answer(&page), &["Checks have failed (CI)", "Probably yours"]);
    assert_has(&page, &["Give a discount", "TestCart", "Earlier commits", &first]);
    assert_has(&browser.page("/pulls/team/demo").await, &["PR 7 Give a discount", "checks have failed"]);
    team.send("pull_request", &event("closed")).await;
    assert_has(&browser.page("/pulls/team/demo").await, &["Closed"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tabs_are_hidden_from_other_teams_and_deployments_from_the_public() {
    let team = Team::start(CI, |_| {}).await;
    let (commit, _) = push_main(&team, "fine").await;
    let (_, token) = team
        .node
        .post("/v1/tokens", json!({ "name": "other", "right": "admin", "repos": ["other/*"] }))
        .await;
    let other = Browser::with_token(&team.node, token["token"].as_str().unwrap()).await;
    let stranger = Browser::new(&team.node);
    let mut paths = Vec::from(["repos", "branches", "pulls", "tests"].map(|tab| format!("/{tab}/team/demo")));
    paths.push(format!("/commit/team/demo/{commit}"));
    for path in &paths {
        assert_eq!(other.get(path).await.status(), 404, "{path}");
        assert_eq!(stranger.get(path).await.status(), 303, "{path}");
    }
    assert_eq!(team.node.put("/v1/visibility/team/demo", json!({ "public": true })).await.0, 200);
    for path in &paths {
        assert!(!stranger.page(path).await.contains("/deployments/"), "{path}");
    }
    assert!(other.get("/deployments/team/demo").await.status().is_client_error());
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn main_is_not_green_while_a_workflow_lacks_its_first_result() {
    let team = Team::start(CI, |_| {}).await;
    push_main(&team, "fine").await;
    let stuck = "name: Stuck\non: push\njobs: {test: {runs-on: nowhere, steps: [run: 'true']}}";
    team.git.commit(".github/workflows/stuck.yml", stuck).unwrap();
    team.send("push", &team.push_of("refs/heads/main", "ann")).await;
    let browser = Browser::with_token(&team.node, &team.node.token).await;
    for path in ["/repos", "/repos/team/demo"] {
        assert_has(&browser.page(path).await, &["main has no full result for Stuck"]);
    }
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn recent_run_of_a_commit_does_not_hide_its_old_checks() {
    let team = Team::start(&CI.replace("[push,", "[workflow_dispatch,"), |_| {}).await;
    let browser = Browser::with_token(&team.node, &team.node.token).await;
    let mut commits = Vec::new();
    for note in ["good", "broken"] {
        commits.push(team.commit_at("refs/pull/7/head", note));
        team.in_git(&["branch", "-f", "topic", "refs/pull/7/head"]);
        let mut event = team.pull_request(7, "team/demo");
        event["action"] = if note == "good" { "opened" } else { "synchronize" }.into();
        team.run("pull_request", &event).await;
    }
    team.node.archive_runs().await;
    // Later commits displace the record of the first. Then only old runs have its result, as after release 0.4.
    for number in 0..=cluster_state::RECENT_COMMITS {
        team.commit_at("refs/heads/busy", &number.to_string());
        team.send("push", &team.push_of("refs/heads/busy", "ann")).await;
    }
    assert!(team.node.store().state().commits.iter().all(|((_, commit), _)| **commit != *commits[0]));

    team.in_git(&["branch", "nightly", &commits[0]]);
    let dispatch = json!({ "workflow": "ci.yml", "git_ref": "nightly" });
    assert_eq!(team.node.post("/v1/repos/team/demo/dispatch", dispatch).await.0, 202);
    team.node.run_until(|run| run["event"] == "workflow_dispatch" && run["outcome"] == "succeeded").await;
    let page = browser.page("/pull/team/demo/7").await;
    assert_has(page.split_once("Earlier commits").unwrap().1, &[&commits[0], "all checks have passed"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn registered_environment_keeps_its_old_deployment_among_many_previews() {
    let job =
        |name: &str| format!("  {name}: {{runs-on: linux, environment: {name}, steps: [run: 'true']}}\n");
    let team = Team::start(&format!("on: push\njobs:\n{}", job("production")), |_| {}).await;
    let browser = Browser::with_token(&team.node, &team.node.token).await;
    team.set("environment set team/demo production").await;
    let (deployed, _) = push_main(&team, "release").await;
    let previews = String::from_iter((0..32).map(|number| job(&format!("preview-{number}"))));
    team.git.commit(FILE, &format!("on: push\njobs:\n{previews}")).unwrap();
    team.push("refs/heads/main").await;
    team.node.archive_runs().await;

    let page = browser.page("/deployments/team/demo").await;
    let tiles = Vec::from_iter(page.split("class=\"card environment\"").skip(1));
    assert_eq!(tiles.len(), 24);
    assert_has(tiles[0], &["production", "Current", &deployed]);
    assert_has(&page, &["There are more environments"]);
    assert_has(&browser.page(&format!("/commit/team/demo/{deployed}")).await, &["Now in production"]);
    let (_, listed) = team.node.get("/v1/deployments/team/demo?environment=Production").await;
    assert_eq!(listed["items"][0]["is_current"], true, "{listed}");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_push_does_not_hide_its_pull_request_on_the_home_page() {
    let workflow = CI.replace("grep -q broken NOTE", "test $GITHUB_EVENT_NAME = push");
    let team = Team::start(&workflow, crate::shells::configure).await;
    let provider = IdentityProvider::start().unwrap();
    let connection = json!({
        "kind": "oidc", "url": provider.url, "groups": ["staff"], "forge_names": true,
        "client_id": CLIENT_ID, "client_secret": CLIENT_SECRET,
    });
    assert_eq!(team.node.put("/v1/connections/sso", connection).await.0, 201);
    provider.sign_in_as("eve", "eve", &["staff"]);
    let browser = Browser::with_connection(&team.node, "sso").await.unwrap();
    team.set("role add developer eve --repo team/demo").await;

    let commit = team.commit_at("refs/heads/topic", "a change");
    team.in_git(&["update-ref", "refs/pull/7/head", &commit]);
    let failed = team.run("push", &team.push_of("refs/heads/topic", "eve")).await.run;
    let passed = team.run("pull_request", &team.pull_request(7, "team/demo")).await.run;
    let page = browser.page("/").await;
    let (pulls, others) = page.split_once("Your runs").unwrap();
    assert_has(pulls, &["Your pull requests", id(&passed)]);
    assert_has(others, &[id(&failed)]);
    team.node.stop().await;
}
