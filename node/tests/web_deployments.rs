//! The pages for approvals and deployments.

use serde_json::{Value, json};

use crate::project_support::assert_has;
use crate::trust_support::Team;
use crate::web::Browser;

const DEPLOY: &str = "name: Deploy
on: push
jobs:
  test:
    runs-on: linux
    steps: [uses: actions/checkout@v4, run: '! grep -q broken NOTE']
  ship:
    runs-on: linux
    environment: {name: production, url: 'https://shop.example.com'}
    steps: [run: 'true']
";

/// A push whose job `ship` waits for approval.
struct Push {
    run: String,
    commit: String,
}

impl Push {
    fn page(&self, verb: &str) -> String {
        format!("/jobs/{}.1/{verb}", self.run)
    }

    fn short(&self) -> &str {
        &self.commit[..7]
    }
}

async fn start(workflow: &str) -> Team {
    let team = Team::start(workflow, |_| {}).await;
    team.set("environment set team/demo production --approval").await;
    team
}

fn commit(team: &Team, message: &str) {
    team.git.commit("NOTE", message).unwrap();
    team.in_git(&[
        "-c",
        "user.name=Ann",
        "-c",
        "user.email=ann@example.com",
        "commit",
        "-q",
        "--amend",
        "-m",
        message,
    ]);
}

async fn push(team: &Team, message: &str) -> Push {
    commit(team, message);
    let git_ref = team.in_git(&["symbolic-ref", "HEAD"]);
    let run = team.send("push", &team.push_of(&git_ref, "ann")).await.remove(0);
    let is_tested = |run: &Value| run["jobs"][0]["state"] == "finished" && run["jobs"][1]["state"] == "held";
    team.node.get_until(&format!("/v1/runs/{run}"), "the test's end", is_tested).await;
    Push { run, commit: team.in_git(&["rev-parse", "HEAD"]) }
}

async fn deploy(team: &Team, push: &Push) {
    team.set(&format!("job approve {}/ship", push.run)).await;
    team.node.finished(&push.run).await;
}

async fn warnings(team: &Team, run: &str) -> Vec<Value> {
    let (status, preview) = team.node.get(&format!("/v1/jobs/{run}.1/deployment")).await;
    assert_eq!(status, 200, "{preview}");
    preview["warnings"].as_array().unwrap().iter().map(|warning| warning["code"].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn approval_shows_the_checks_and_the_commits_between_and_keeps_a_comment() {
    let team = start(DEPLOY).await;
    let browser = Browser::with_token(&team.node, &team.node.token).await;
    let first = push(&team, "Open the shop").await;
    assert_has(
        &browser.page(&first.page("approve")).await,
        &["Looks safe", "No successful deployment is on record"],
    );
    deploy(&team, &first).await;
    commit(&team, "Add <b>prices</b>");
    let second = push(&team, "Add a cart").await;
    assert_has(
        &browser.page(&second.page("approve")).await,
        &["Looks safe", first.short(), "forward by 2 commits", "Add &lt;b&gt;prices", "Add a cart"],
    );
    assert_has(&team.set(&format!("job preview {}/ship", second.run)).await, &[&first.commit, "Add a cart"]);

    let too_long = format!("/v1{}?comment={}", second.page("approve"), "%E6%97%A5".repeat(1001));
    assert_has(&team.node.post(&too_long, json!({})).await.1.to_string(), &["more than 1000 characters"]);
    browser.submit(&second.page("approve"), "comment=Tried+%3Cit%3E%0D%0Atwice").await;
    assert_eq!(team.node.finished(&second.run).await["jobs"][1]["approval_comment"], "Tried <it> twice");
    assert_has(
        &browser.page("/deployments/team/demo").await,
        &[
            "Tried &lt;it&gt; twice",
            "href=\"https://shop.example.com\"",
            &format!("Roll back to {}", first.short()),
        ],
    );
    assert_has(&browser.page(&format!("/commit/team/demo/{}", second.commit)).await, &["Now in production"]);
    assert_has(&browser.page(&second.page("approve")).await, &["does not wait for approval"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn approval_of_an_older_commit_warns_also_if_the_newer_one_came_after_the_page() {
    let team = start(DEPLOY).await;
    let browser = Browser::with_token(&team.node, &team.node.token).await;
    let older = push(&team, "older").await;
    let newer = push(&team, "newer").await;
    assert_has(&browser.page(&older.page("approve")).await, &["name=\"seen\" value=\"nothing\""]);
    let form = browser.fields(&older.page("approve")).await + "&seen=nothing&comment=my+words";
    deploy(&team, &newer).await;

    let refused = browser.post(&older.page("approve"), &form).await;
    assert_eq!(refused.status(), 409);
    assert_has(
        &refused.text().await.unwrap(),
        &[
            "Nothing was started",
            "takes production back by 1 commit",
            newer.short(),
            "Removes 1 commit",
            "my words",
        ],
    );
    assert_eq!(team.cli(&format!("job preview {}/ship", older.run)).await.code, 1);
    assert_has(&team.set(&format!("job approve {}/ship", older.run)).await, &["takes production back"]);
    team.node.finished(&older.run).await;
    assert_has(
        &browser.page("/deployments/team/demo").await,
        &["It has gone back", &format!("Return to {}", newer.short())],
    );
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn approval_warns_of_red_checks_and_of_another_history_on_a_node_without_the_commits() {
    let team = start(DEPLOY).await;
    deploy(&team, &push(&team, "fine").await).await;
    team.in_git(&["checkout", "-q", "-b", "hotfix", "HEAD^"]);
    let broken = push(&team, "broken").await;
    std::fs::rename(team.node.peer_dir().join("mirrors"), team.node.peer_dir().join("lost")).unwrap();
    let path = format!("/v1/jobs/{}.1/deployment", broken.run);
    team.node.get_until(&path, "the fetch", |preview| preview["changes"].is_object()).await;
    assert_eq!(warnings(&team, &broken.run).await, ["checks_failed", "diverges"]);

    let browser = Browser::with_token(&team.node, &team.node.token).await;
    assert_has(
        &browser.page(&broken.page("approve")).await,
        &["may not be safe", "have failed or were cancelled: Deploy", "Approve job anyway"],
    );
    browser.submit(&broken.page("reject"), "comment=Tests+are+red").await;
    assert_has(
        team.node.finished(&broken.run).await["jobs"][1]["reason"].as_str().unwrap(),
        &[": Tests are red"],
    );
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn approval_does_not_call_an_untested_commit_safe() {
    let team = start(&DEPLOY.replace("  test:", "  test:\n    if: false")).await;
    assert_eq!(warnings(&team, &push(&team, "untested").await.run).await, ["checks_missing"]);

    team.git
        .commit(crate::trust_support::FILE, &DEPLOY.replace("! grep -q broken NOTE", "sleep 600"))
        .unwrap();
    let run = team.send("push", &team.push_of("refs/heads/main", "ann")).await.remove(0);
    assert_eq!(warnings(&team, &run).await, ["checks_unfinished"]);
    team.set(&format!("run cancel {run}")).await;
    team.node.finished(&run).await;
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn earlier_commit_is_deployed_again_under_the_present_rules() {
    let team = start(DEPLOY).await;
    let browser = Browser::with_token(&team.node, &team.node.token).await;
    let good = push(&team, "good").await;
    deploy(&team, &good).await;
    deploy(&team, &push(&team, "regretted").await).await;
    team.node.archive_runs().await;
    assert_has(&browser.page("/deployments/team/demo").await, &[&good.page("rollback")]);
    assert_has(
        &browser.page(&good.page("rerun")).await,
        &["back by 1 commit", "regretted", "Needs approval"],
    );

    let rerun = async || browser.submit(&good.page("rerun"), "").await.replace("/runs/", "");
    let again = Push { run: rerun().await, commit: good.commit.clone() };
    assert_has(&browser.page("/deployments/team/demo").await, &[&again.page("approve")]);
    assert_eq!(warnings(&team, &again.run).await, ["goes_back"]);
    deploy(&team, &again).await;
    let newest = &team.node.get("/v1/deployments/team/demo").await.1["items"][0];
    assert_eq!(json!([newest["commit"], newest["is_current"]]), json!([good.commit, true]));

    team.set("environment edit team/demo production --ref release").await;
    assert_eq!(team.node.finished(&rerun().await).await["jobs"][1]["outcome"], "failed");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_deployment_and_held_test_are_not_called_safe() {
    let team = start(DEPLOY).await;
    let older = push(&team, "older").await;
    let newer = push(&team, "newer").await;
    deploy(&team, &newer).await;
    assert_eq!(team.node.delete(&format!("/v1/runs/{}", newer.run)).await.0, 200);
    assert_eq!(warnings(&team, &older.run).await, ["changes_unknown"]);

    let held =
        "  e2e: {runs-on: linux, environment: {name: production, deployment: false}, steps: [run: 'true']}";
    team.git.commit(crate::trust_support::FILE, &format!("{DEPLOY}{held}")).unwrap();
    assert_eq!(
        warnings(&team, &push(&team, "held").await.run).await,
        ["checks_unfinished", "changes_unknown"]
    );
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_deployment_is_no_failed_check() {
    let team = start(&DEPLOY.replace("'true'", "'false'")).await;
    let failed = push(&team, "fine").await;
    deploy(&team, &failed).await;
    assert_eq!(warnings(&team, &failed.run).await, ["last_failed"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn matrix_is_previewed_and_rolled_back_as_a_whole_and_half_of_it_is_a_warning() {
    let team =
        start(&format!("{DEPLOY}    strategy: {{fail-fast: false, matrix: {{region: [eu, us]}}}}\n")).await;
    let mut runs = Vec::new();
    for second in ["approve", "reject"] {
        commit(&team, second);
        let run = team.send("push", &team.push_of("refs/heads/main", "ann")).await.remove(0);
        assert_has(&team.cli(&format!("job approve {run}/ship")).await.stderr, &["ship (eu), ship (us)"]);
        team.set(&format!("job {second} {run}.3")).await;
        team.set(&format!("job approve {run}.2")).await;
        team.node.finished(&run).await;
        runs.push(run);
    }
    assert_eq!(warnings(&team, &runs[0]).await, ["goes_back", "last_failed"]);
    let browser = Browser::with_token(&team.node, &team.node.token).await;
    let rollback = format!("/jobs/{}.2/rollback", runs[0]);
    assert_has(
        &browser.page("/deployments/team/demo").await,
        &["may be half changed", "did not approve it", &rollback],
    );
    assert_has(&browser.page(&rollback).await, &["Roll production back to", "ship (eu)", "ship (us)"]);

    let (_, rerun) = team.node.post(&format!("/v1/runs/{0}/rerun?job={0}.2", runs[1]), json!({})).await;
    let rerun = rerun["id"].as_str().unwrap();
    team.set(&format!("job approve {rerun}.2")).await;
    team.node.finished(rerun).await;
    assert_has(&browser.page("/deployments/team/demo").await, &["may be half changed"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn second_deployment_is_warned_of_a_failed_follower_and_a_deleted_artifact() {
    let workflow = DEPLOY
        .replace(
            "run: '! grep -q broken NOTE'",
            "{uses: actions/upload-artifact@v4, with: {name: dist, path: NOTE}}",
        )
        .replace("run: 'true'", "{uses: actions/download-artifact@v4, with: {name: dist}}");
    let team = start(&workflow).await;
    let smoke = "on: {workflow_run: {workflows: [Deploy], types: [completed]}}\njobs: {smoke: {runs-on: linux, steps: [run: 'false']}}";
    team.git.commit(".github/workflows/smoke.yml", smoke).unwrap();
    let first = push(&team, "fine").await;
    deploy(&team, &first).await;
    team.node.run_until(|run| run["outcome"] == "failed").await;
    assert_eq!(warnings(&team, &first.run).await, ["checks_failed", "starts_followers"]);
    team.set(&format!("artifact remove {} dist", first.run)).await;
    let (_, again) = team.node.post(&format!("/v1/runs/{0}/rerun?job={0}.1", first.run), json!({})).await;
    assert_eq!(warnings(&team, again["id"].as_str().unwrap()).await, ["checks_failed", "artifact_missing"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejection_is_no_failure_on_the_pages_and_hides_none() {
    for (message, words) in
        [("fine", ["main is green", "<title>Rejected"]), ("broken", ["main is red", "<title>Failed"])]
    {
        let team = start(DEPLOY).await;
        let browser = Browser::with_token(&team.node, &team.node.token).await;
        let pushed = push(&team, message).await;
        browser.submit(&pushed.page("reject"), "comment=Not+today").await;
        assert_eq!(team.node.finished(&pushed.run).await["outcome"], "failed");
        for is_old in [false, true] {
            if is_old {
                team.node.archive_runs().await;
            }
            for path in ["/", "/repos", "/repos/team/demo"] {
                assert_has(&browser.page(path).await, &[words[0]]);
            }
            assert_has(
                &browser.page(&format!("/runs/{}", pushed.run)).await,
                &[words[1], "ship was rejected", "Not today"],
            );
        }
        team.node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn home_warns_of_red_checks_and_of_a_later_deployment() {
    let team = start(DEPLOY).await;
    let browser = Browser::with_token(&team.node, &team.node.token).await;
    push(&team, "broken").await;
    assert!(!browser.page("/").await.contains("may go back"));
    deploy(&team, &push(&team, "fine").await).await;
    assert_has(
        &browser.page("/").await,
        &["Checks of this commit have failed", "older code: the later commit", "/deployments/team/demo"],
    );
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fix_that_waits_during_a_rollback_does_not_go_back() {
    let team = start(DEPLOY).await;
    let browser = Browser::with_token(&team.node, &team.node.token).await;
    let good = push(&team, "good").await;
    deploy(&team, &good).await;
    let fix = push(&team, "fix").await;
    let run = browser.submit(&good.page("rerun"), "").await.replace("/runs/", "");
    deploy(&team, &Push { run, ..good }).await;
    let home = browser.page("/").await;
    assert!(home.contains(&fix.page("approve")) && !home.contains("may go back"), "{home}");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejection_makes_no_branch_green_if_a_later_job_is_skipped_or_fails() {
    for (condition, words) in [("success()", "main has no result yet"), ("always()", "main is red")] {
        let steps = "[run: 'test ${{ needs.ship.result }} = success']";
        let team = start(&format!(
            "{DEPLOY}  smoke: {{needs: ship, if: {condition}, runs-on: linux, steps: {steps}}}"
        ))
        .await;
        let browser = Browser::with_token(&team.node, &team.node.token).await;
        let pushed = push(&team, "fine").await;
        let page = browser.submit(&pushed.page("reject"), "").await;
        team.node.finished(&pushed.run).await;
        assert_has(&browser.page("/repos/team/demo").await, &[words]);
        assert_eq!(browser.page(&page).await.contains("Failed jobs"), condition == "always()");
        team.node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rejection_hides_no_check_that_is_unfinished_or_cancelled() {
    let more = "  show: {environment: demo, runs-on: linux, steps: [run: 'true']}
  browsers: {runs-on: nowhere, concurrency: {group: browsers, cancel-in-progress: true}, steps: [run: 'true']}";
    let team = start(&format!("{DEPLOY}{more}")).await;
    team.set("environment set team/demo demo --approval").await;
    let browser = Browser::with_token(&team.node, &team.node.token).await;
    let pushed = push(&team, "fine").await;
    team.set(&format!("job reject {}/show", pushed.run)).await;
    assert!(!browser.page("/repos/team/demo").await.contains("main is green"));
    assert_eq!(warnings(&team, &pushed.run).await, ["rejected_elsewhere", "checks_unfinished"]);

    team.commit_at("refs/heads/topic", "takes the group");
    team.send("push", &team.push_of("refs/heads/topic", "ann")).await;
    let is_cancelled = |run: &Value| run["jobs"][3]["outcome"] == "cancelled";
    team.node.get_until(&format!("/v1/runs/{}", pushed.run), "the cancel", is_cancelled).await;
    assert_has(&browser.page("/repos/team/demo").await, &["main has no result yet"]);
    assert_eq!(warnings(&team, &pushed.run).await, ["checks_failed"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejection_for_another_environment_is_no_failed_check() {
    let team =
        start(&format!("{DEPLOY}  show: {{environment: demo, runs-on: linux, steps: [run: 'true']}}")).await;
    team.set("environment set team/demo demo --approval").await;
    let pushed = push(&team, "fine").await;
    team.set(&format!("job reject {}/show", pushed.run)).await;
    assert_eq!(warnings(&team, &pushed.run).await, ["rejected_elsewhere"]);
    team.node.stop().await;
}
