//! Rollbacks, rejections, and what they mean for a branch.

use serde_json::{Value, json};

use crate::project_support::assert_has;
use crate::trust_support::{FILE, Team};
use crate::web::Browser;

/// Each build makes other bytes.
const SHIP: &str = "name: Ship
on: push
jobs:
  build:
    runs-on: linux
    outputs: { attempt: '${{ github.run_attempt }}' }
    steps:
      - uses: actions/checkout@v4
      - run: '! grep -q broken NOTE && echo \"$(cat NOTE) of build $GITHUB_RUN_ATTEMPT\" >app'
      - { uses: actions/upload-artifact@v4, with: { name: dist, path: app } }
  ship:
    needs: build
    runs-on: linux
    environment: production
    steps: [uses: actions/download-artifact@v4, run: 'echo shipped $(cat app dist/app)']
";

async fn start(workflow: &str) -> Team {
    let team = Team::start(workflow, |_| {}).await;
    team.set("environment set team/demo production --approval").await;
    team
}

async fn push(team: &Team, note: &str) -> String {
    team.git.commit("NOTE", note).unwrap();
    team.send("push", &team.push_of("refs/heads/main", "ann")).await.remove(0)
}

async fn until_held(team: &Team, run: &str) -> Value {
    let is_held = |run: &Value| run["jobs"][1]["state"] == "held";
    team.node.get_until(&format!("/v1/runs/{run}"), "the wait for approval", is_held).await
}

/// Returns the log of the job `ship`.
async fn decide(team: &Team, run: &str, verb: &str) -> String {
    until_held(team, run).await;
    team.set(&format!("job {verb} {run}/ship")).await;
    team.ended(run).await.logs.remove(1)
}

async fn start_run(team: &Team, words: &str) -> String {
    let done = team.cli(words).await;
    assert_eq!(done.code, 0, "{words}: {}", done.stderr);
    done.text().trim().to_owned()
}

async fn preview(team: &Team, run: &str, query: &str) -> Value {
    team.node.get(&format!("/v1/jobs/{run}.1/deployment{query}")).await.1
}

async fn warnings(team: &Team, run: &str) -> Vec<Value> {
    let preview = preview(team, run, "").await;
    preview["warnings"].as_array().unwrap().iter().map(|warning| warning["code"].clone()).collect()
}

async fn is_main_red(team: &Team) -> bool {
    let browser = Browser::with_token(&team.node, &team.node.token).await;
    browser.page("/repos/team/demo").await.contains("main is red")
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_ships_the_files_of_its_deployment_or_is_refused() {
    let team = start(SHIP).await;
    let first = push(&team, "one").await;
    assert_has(&decide(&team, &first, "approve").await, &["shipped one of build 1"]);
    decide(&team, &start_run(&team, &format!("run rerun {first}")).await, "reject").await;
    decide(&team, &push(&team, "two").await, "approve").await;

    let planned = preview(&team, &first, "?rollback=true").await;
    assert_eq!(json!([planned["starts"], planned["outputs"]]), json!([["ship"], { "build.attempt": "1" }]));
    for words in ["environment rollback team/demo production", &format!("run rerun {first}/ship")] {
        let run = start_run(&team, words).await;
        assert_has(&decide(&team, &run, "approve").await, &["shipped one of build 1"]);
    }

    // The job downloads by pattern, and would not miss the artifact.
    let waiting = start_run(&team, "environment rollback team/demo production --to 1").await;
    until_held(&team, &waiting).await;
    team.set(&format!("artifact remove {first} dist")).await;
    assert_has(&decide(&team, &waiting, "approve").await, &["cannot roll back: the artifact \"dist\""]);
    let refused = team.cli("environment rollback team/demo production --to 1").await;
    assert_has(&refused.stderr, &["without its artifact \"dist\"", "(build 1)", "--to N"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_changes_no_other_environment_and_starts_no_workflow() {
    let live = "  live: { needs: ship, runs-on: linux, environment: live, steps: [run: 'true'] }
  tell: { needs: live, if: always(), runs-on: linux, steps: [run: 'true'] }
  smoke: { needs: ship, runs-on: linux, steps: [run: 'true'] }";
    let team = start(&format!("{SHIP}{live}")).await;
    let follower = "on: { workflow_run: { workflows: [Ship], types: [completed] } }
jobs: { promote: { runs-on: linux, steps: [run: 'true'] } }";
    team.git.commit(".github/workflows/promote.yml", follower).unwrap();
    let first = push(&team, "one").await;
    decide(&team, &first, "approve").await;
    decide(&team, &push(&team, "two").await, "approve").await;
    assert_eq!(warnings(&team, &first).await, ["goes_back", "other_environments", "starts_followers"]);

    assert_eq!(preview(&team, &first, "?rollback=true").await["starts"], json!(["ship", "smoke"]));
    let run = start_run(&team, "environment rollback team/demo production").await;
    decide(&team, &run, "approve").await;
    let jobs = team.node.finished(&run).await["jobs"].take();
    let outcomes = Vec::from_iter(jobs.as_array().unwrap().iter().map(|job| &job["outcome"]));
    assert_eq!(outcomes, ["succeeded", "succeeded", "skipped", "skipped", "succeeded"]);

    let state = team.node.store().state();
    let causes = Vec::from_iter(state.deliveries.iter().filter_map(|(_, one)| one.event.cause));
    assert!(causes.len() == 2 && causes.iter().all(|cause| cause.to_string() != run), "{causes:?}");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commits_that_were_rolled_back_or_rejected_are_not_called_safe() {
    let team = start(SHIP).await;
    let browser = Browser::with_token(&team.node, &team.node.token).await;
    let good = push(&team, "good").await;
    decide(&team, &good, "approve").await;
    let bad = push(&team, "bad").await;
    until_held(&team, &bad).await;
    decide(&team, &push(&team, "later").await, "approve").await;

    let page = format!("/jobs/{good}.1/rollback");
    assert_has(&browser.page("/deployments/team/demo").await, &[&page, "Overtaken"]);
    assert_has(&browser.page(&page).await, &["Roll production back to", "Looks safe", "removes 2 commits"]);
    let rollback = browser.submit(&page, "reason=Logins+%3Cfail%3E").await.replace("/runs/", "");
    assert_has(
        &browser.page(&format!("/jobs/{rollback}.1/approve")).await,
        &["Looks safe", "Logins &lt;fail"],
    );
    decide(&team, &rollback, "approve").await;

    let history = team.set("environment show team/demo production").await;
    assert_has(
        &history,
        &["current, rollback", "succeeded, rolled back", "held, overtaken", "Logins <fail>"],
    );
    assert_has(
        &browser.page(&format!("/jobs/{bad}.1/approve")).await,
        &["may not be safe", "brings back 1 commit"],
    );

    decide(&team, &bad, "reject").await;
    let mended = push(&team, "mended").await;
    until_held(&team, &mended).await;
    assert_eq!(warnings(&team, &mended).await, ["brings_back", "rejected_commit"]);

    team.in_git(&["reset", "-q", "--hard", "HEAD~3"]);
    until_held(&team, &push(&team, "forced").await).await;
    assert_eq!(warnings(&team, &mended).await, ["brings_back", "left_branch", "rejected_commit"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn main_is_green_once_its_checks_have_passed() {
    let team = start(SHIP).await;
    team.node.finished(&push(&team, "broken").await).await;
    assert!(is_main_red(&team).await);

    let mended = push(&team, "mended").await;
    until_held(&team, &mended).await;
    assert!(!is_main_red(&team).await);
    decide(&team, &mended, "reject").await;
    let browser = Browser::with_token(&team.node, &team.node.token).await;
    assert_has(&browser.page("/badges/team/demo.svg").await, &["passing"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn check_after_a_deployment_keeps_main_red_until_it_passes() {
    let smoke = "  smoke: { needs: ship, runs-on: linux, steps: [uses: actions/checkout@v4, run: '! grep -q smoke NOTE'] }";
    let team = start(&format!("{SHIP}{smoke}")).await;
    decide(&team, &push(&team, "smoke").await, "approve").await;
    team.node.finished(&push(&team, "broken").await).await;

    let mended = push(&team, "mended").await;
    until_held(&team, &mended).await;
    assert!(is_main_red(&team).await);
    decide(&team, &mended, "approve").await;
    assert!(!is_main_red(&team).await);

    // The workflow's time ends before the wait for the reviewer.
    let run = team.node.finished(&mended).await;
    let millis = run["jobs"][0]["finished_at"].as_u64().unwrap() - run["created_at"].as_u64().unwrap();
    assert_eq!(team.node.get("/v1/tests/team/demo").await.1["workflows"][0]["millis"], json!([millis]));
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_passes_by_the_rules_of_an_environment() {
    let team = start(SHIP).await;
    let release = "  release: { needs: ship, runs-on: linux, steps: [run: 'true'] }";
    let with = |line: &str| format!("{}{release}", SHIP.replace("environment: production", line));

    for line in [
        "environment: production\n    continue-on-error: true",
        "environment: \"${{ ' Produc tion\u{200b}' }}\"",
    ] {
        team.git.commit(FILE, &with(line)).unwrap();
        let run = push(&team, line).await;
        decide(&team, &run, "reject").await;
        let ended = team.node.finished(&run).await;
        assert_eq!(
            json!([ended["outcome"], ended["jobs"][2]["outcome"]]),
            json!(["failed", "skipped"]),
            "{line}"
        );
    }

    for (name, outcome) in
        [("vars.TYPO", "failed"), ("needs.build.outputs.typo", "failed"), ("vars.TYPO || ''", "succeeded")]
    {
        team.git.commit(FILE, &with(&format!("environment: ${{{{ {name} }}}}"))).unwrap();
        assert_eq!(
            team.node.finished(&push(&team, name).await).await["jobs"][1]["outcome"],
            outcome,
            "{name}"
        );
    }
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn job_says_if_nobody_can_approve_it() {
    let team = start(SHIP).await;
    let first = push(&team, "one").await;
    decide(&team, &first, "approve").await;

    let own = team.node.get("/v1/deployments/team/demo").await.1["items"][0]["approved_by"].take();
    let own = own.as_str().unwrap().trim_start_matches("token:");
    let rules = format!("environment set team/demo production --reviewer token:{own} --prevent-self-review");
    assert_has(&team.set(&rules).await, &["nobody can approve what token:"]);
    let planned = team.cli("environment rollback team/demo production --to 1 --dry-run").await;
    assert_has(&planned.text(), &["nobody can approve it"]);

    let stuck = start_run(&team, "environment rollback team/demo production --to 1").await;
    assert_has(&until_held(&team, &stuck).await["jobs"][1]["reason"].to_string(), &["add a reviewer"]);
    team.set(&format!("run cancel {stuck}")).await;
    team.node.finished(&stuck).await;

    let state = team.node.store().state();
    let (_, run) = state.runs.iter().next().unwrap();
    assert!(state.verdict(run.repo.unwrap(), &run.event.commit).result.passes());
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_repeats_all_deployments_of_its_run_and_no_build() {
    let more = "  web: { needs: build, runs-on: linux, environment: production, steps: [run: 'true'] }
  smoke: { needs: ship, runs-on: linux, environment: production, steps: [run: 'true'] }";
    let workflow =
        format!("{}{more}", SHIP.replace("    outputs:", "    environment: production\n    outputs:"));
    let team = Team::start(&workflow, |_| {}).await;
    for note in ["one", "two"] {
        team.node.finished(&push(&team, note).await).await;
    }

    let planned = team.cli("environment rollback team/demo production --dry-run --json").await.json();
    assert_eq!(planned["starts"], json!(["ship", "web", "smoke"]));
    let run = start_run(&team, "environment rollback team/demo production").await;
    team.ended(&run).await.says(1, "shipped one of build 1");
    assert_has(&team.cli(&format!("run rerun {run}/build")).await.stderr, &["a rollback"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_is_refused_without_the_artifact_of_another_run() {
    let team = Team::start(&SHIP[..SHIP.find("  ship:").unwrap()], |_| {}).await;
    let follower = "on: { workflow_run: { workflows: [Ship], types: [completed] } }
permissions: { actions: read }
jobs:
  promote:
    runs-on: linux
    environment: production
    steps:
      - uses: actions/download-artifact@v4
        with: { run-id: '${{ github.event.workflow_run.id }}', github-token: '${{ github.token }}' }";
    team.git.commit(".github/workflows/promote.yml", follower).unwrap();
    let built = push(&team, "one").await;
    team.node.run_until(|run| run["number"] == 2 && run["outcome"] == "succeeded").await;

    team.set(&format!("artifact remove {built} dist")).await;
    let refused = team.cli("environment rollback team/demo production --to 2").await;
    assert_has(&refused.stderr, &["without its artifact \"dist\""]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_deployment_goes_back_to_the_current_one_and_its_rerun_mends_nothing() {
    let team = start(&SHIP.replace("dist/app)'", "dist/app); ! grep -qs failing app dist/app'")).await;
    decide(&team, &push(&team, "older").await, "approve").await;
    let good = push(&team, "good").await;
    decide(&team, &good, "approve").await;
    let failing = push(&team, "failing").await;
    decide(&team, &failing, "approve").await;

    until_held(&team, &start_run(&team, &format!("run rerun {failing} --failed")).await).await;
    assert_has(
        &team.set("workflow list team/demo").await,
        &["on the default branch: .github/workflows/ci.yml failed"],
    );

    let stale = start_run(&team, "environment rollback team/demo production").await;
    assert_eq!(until_held(&team, &stale).await["rollback"]["to"], format!("{good}.1"));
    decide(&team, &push(&team, "fix").await, "approve").await;
    assert_eq!(warnings(&team, &stale).await, ["goes_back"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rerun_does_not_hide_a_failed_check_after_its_deployment() {
    let team =
        start(&format!("{SHIP}  smoke: {{ needs: ship, runs-on: linux, steps: [run: exit 1] }}")).await;
    let first = push(&team, "one").await;
    decide(&team, &first, "approve").await;
    assert_has(&team.set("environment show team/demo production").await, &["a later check failed"]);

    let again = start_run(&team, &format!("run rerun {first}")).await;
    until_held(&team, &again).await;
    assert_eq!(warnings(&team, &again).await, ["checks_failed"]);
    team.node.stop().await;
}
