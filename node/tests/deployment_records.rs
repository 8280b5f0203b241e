//! A deployment is what it has recorded: rollbacks repeat that, and the history and its offers follow it.

use fixtures::git;
use serde_json::{Value, json};

use crate::project_support::assert_has;
use crate::trust_support::{Ended, FILE, Team};
use crate::web::Browser;

const HISTORY: &str = "/deployments/team/demo";
const CALLED: &str = ".github/workflows/called.yml";

const SHIPS_BRANCH: &str = "on: { push: { branches: [main] } }
jobs:
  ship:
    runs-on: linux
    environment: production
    steps:
      - { uses: actions/checkout@v4, with: { ref: '${{ github.ref }}' } }
      - run: echo shipped $(cat NOTE)
";

/// Each build makes other bytes.
const BUILDS: &str = "on: push
jobs:
  build:
    runs-on: linux
    steps:
      - run: echo files $GITHUB_RUN_NUMBER.$GITHUB_RUN_ATTEMPT >app
      - { uses: actions/upload-artifact@v4, with: { name: dist, path: app } }
";

const SHIPS_FILES: &str = "  ship:
    needs: build
    runs-on: linux
    environment: production
    steps: [{ uses: actions/download-artifact@v4, with: { name: dist } }, run: echo shipped $(cat app)]
";

async fn start(workflow: &str) -> Team {
    Team::start(workflow, |_| {}).await
}

async fn push(team: &Team, note: &str) -> String {
    team.git.commit("NOTE", note).unwrap();
    team.send("push", &team.push_of("refs/heads/main", "ann")).await.remove(0)
}

async fn deploy(team: &Team, note: &str) -> String {
    let run = push(team, note).await;
    team.node.finished(&run).await;
    run
}

async fn run_to_end(team: &Team, words: &str) -> Ended {
    let done = team.cli(words).await;
    assert_eq!(done.code, 0, "{words}: {}", done.stderr);
    team.ended(done.text().trim()).await
}

async fn roll_back(team: &Team) -> Ended {
    run_to_end(team, "environment rollback team/demo production").await
}

async fn approve(team: &Team, run: &str) {
    team.set(&format!("job approve {run}/ship")).await;
    team.node.finished(run).await;
}

async fn history(team: &Team, query: &str) -> Vec<Value> {
    let (status, page) = team.node.get(&format!("/v1{HISTORY}{query}")).await;
    assert_eq!(status, 200, "{page}");
    page["items"].as_array().unwrap().clone()
}

async fn page(team: &Team, path: &str) -> String {
    Browser::with_token(&team.node, &team.node.token).await.page(path).await
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_gets_the_commit_that_a_branch_had() {
    let team = start(SHIPS_BRANCH).await;
    let first = deploy(&team, "one").await;
    let commit = team.in_git(&["rev-parse", "HEAD"]);
    team.ended(&first).await.says(0, &format!("Checking out commit {commit} of team/demo (refs/heads/main)"));
    deploy(&team, "two").await;
    assert_has(&page(&team, &format!("/jobs/{first}.0/rerun")).await, &["what refs/heads/main has today"]);

    let rollback = roll_back(&team).await;
    rollback.says(0, "shipped one").says(0, &commit);

    // A worker of 0.6 would look the branch up.
    let id: domain::JobId = rollback.run["jobs"][0]["id"].as_str().unwrap().parse().unwrap();
    let job = team.node.store().state().jobs.get(&id).unwrap().clone();
    assert_eq!(*job.needed_release, Some(domain::Release::SEVENTH));

    deploy(&team, "three").await;
    roll_back(&team).await.says(0, "shipped one");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deployment_has_the_commit_that_it_checked_out_and_not_that_of_its_run() {
    let team = start(SHIPS_BRANCH).await;
    team.set("environment set team/demo production --approval").await;
    let run = push(&team, "one").await;
    let later = team.git.commit("NOTE", "two").unwrap();
    approve(&team, &run).await;

    let record = history(&team, "").await[0]["record"].take();
    assert_eq!(record["commit"], later);
    assert_eq!(
        record["checkouts"],
        json!([{ "repository": null, "ref": "refs/heads/main", "commit": later }])
    );
    assert_has(&page(&team, HISTORY).await, &[&format!("main at {later:.7}"), "started for"]);
    let planned = team.cli("environment rollback team/demo production --to 1 --dry-run --json").await.json();
    assert_eq!(planned["verdict"]["commit"], later);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn preview_has_the_commit_that_a_branch_has_moved_to() {
    let team = start(SHIPS_BRANCH).await;
    team.set("environment set team/demo production --approval").await;
    let older = push(&team, "one").await;
    let newer = push(&team, "two").await;
    let later = team.in_git(&["rev-parse", "HEAD"]);
    let preview = async |run: &str| team.node.get(&format!("/v1/jobs/{run}.0/deployment")).await.1;

    let moved = preview(&older).await;
    assert_eq!(moved["verdict"]["commit"], later);
    assert_has(&moved["warnings"].to_string(), &["moving_refs", "the branch main"]);

    approve(&team, &older).await;
    let unmoved = preview(&newer).await;
    assert_eq!(unmoved["changes"]["added"]["total"], 0);
    assert!(!unmoved["warnings"].to_string().contains("moving_refs"), "{unmoved}");

    team.set("environment set team/demo production --no-approval").await;
    assert_has(&page(&team, HISTORY).await, &["already waits still needs it from a developer"]);
    approve(&team, &newer).await;
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn regions_are_compared_one_by_one_and_rolled_back_to_a_whole_success() {
    let workflow = "on: push
jobs:
  ship:
    runs-on: linux
    environment: production
    strategy: { fail-fast: false, matrix: { region: [eu, us] } }
    steps: [run: 'test ${{ matrix.region }}$GITHUB_RUN_NUMBER != us2']";
    let team = start(workflow).await;
    deploy(&team, "one").await;
    let partial = deploy(&team, "two").await;
    for (index, region, build) in [(1, "eu", 2), (2, "us", 1)] {
        let preview = team.node.get(&format!("/v1/jobs/{partial}.{index}/deployment")).await.1;
        let record = &preview["current"]["record"];
        assert_eq!(json!([record["matrix"]["region"], record["build"]]), json!([region, build]));
    }

    deploy(&team, "three").await;
    let all = history(&team, "").await;
    let builds_with = |flag: &str| {
        Vec::from_iter(all.iter().filter(|one| one[flag] == true).map(|one| one["record"]["build"].clone()))
    };
    assert_eq!(builds_with("is_current"), [3, 3]);
    assert_eq!(builds_with("is_partial"), [2]);
    assert_eq!(builds_with("is_previous"), [1]);
    assert!(!page(&team, HISTORY).await.contains(&format!("/jobs/{partial}.1/rollback")));
    let planned = team.cli("environment rollback team/demo production --to 2 --dry-run").await;
    assert_has(&planned.text(), &["did not succeed: ship (us)"]);

    roll_back(&team).await;
    let refused = team.cli("environment rollback team/demo production").await;
    assert_has(&refused.stderr, &["run 3 was rolled back", "run 1 has what is deployed now", "--to N"]);
    let misspelt = team.cli("environment rollback team/demo prodution").await.stderr;
    assert!(misspelt.contains("environment list") && !misspelt.contains("run show"), "{misspelt}");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_repeats_each_checkout_of_a_called_matrix_and_of_its_actions() {
    let caller = "on: push
jobs:
  ship:
    strategy: { matrix: { branch: [main, side] } }
    uses: ./.github/workflows/called.yml
    with: { branch: '${{ matrix.branch }}' }";
    let called = "on: { workflow_call: { inputs: { branch: { type: string } } } }
jobs:
  go:
    runs-on: linux
    environment: production
    steps:
      - { uses: actions/checkout@v4, with: { ref: '${{ inputs.branch }}' } }
      - { uses: actions/checkout@v4, with: { repository: team/lib, token: t0ken, path: other } }
      - uses: ./tagged
      - run: echo shipped $(cat NOTE), $(cat tag/NOTE), $(cat other/NOTE)";
    let action = "runs: { using: composite, steps: [{ uses: actions/checkout@v4, with: { ref: stable, path: tag } }] }";
    let team = start(caller).await;
    team.add_library();
    team.git.commit(CALLED, called).unwrap();
    team.git.commit("tagged/action.yml", action).unwrap();

    let library = team.git.repo().with_file_name("lib");
    for note in ["one", "two"] {
        team.commit_at("refs/heads/side", &format!("side {note}"));
        team.commit_at("refs/tags/stable", &format!("tag {note}"));
        std::fs::write(library.join("NOTE"), format!("lib {note}")).unwrap();
        git(&library, &["-c", "user.name=t", "-c", "user.email=t@example.com", "commit", "-qam", note])
            .unwrap();
        deploy(&team, note).await;
    }

    let logs = roll_back(&team).await.logs.concat();
    assert_has(&logs, &["shipped one, tag one, lib one", "shipped side one, tag one, lib one"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_fails_at_a_checkout_that_its_deployment_did_not_have() {
    let team = start(&SHIPS_BRANCH.replace("github.ref", "vars.BRANCH")).await;
    team.set("variable set team/demo BRANCH main").await;
    deploy(&team, "one").await;
    deploy(&team, "two").await;
    team.commit_at("refs/heads/side", "side");
    team.set("variable set team/demo BRANCH side").await;

    let planned = team.cli("environment rollback team/demo production --dry-run").await;
    assert_has(&planned.text(), &["have changed since the deployment: BRANCH"]);
    let rollback = roll_back(&team).await;
    rollback.says(0, "has recorded no commit for the checkout");
    assert_eq!(rollback.run["outcome"], "failed");
    assert!(!rollback.logs[0].contains("shipped side"), "{}", rollback.logs[0]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_is_refused_if_its_commit_is_gone() {
    let team = start(&SHIPS_BRANCH.replace("${{ github.ref }}", "side")).await;
    let gone = team.commit_at("refs/heads/side", "side");
    let run = deploy(&team, "one").await;

    team.in_git(&["branch", "-qD", "side"]);
    team.in_git(&["reflog", "expire", "--expire=now", "--all"]);
    team.in_git(&["gc", "-q", "--prune=now"]);
    std::fs::rename(team.node.peer_dir().join("mirrors"), team.node.peer_dir().join("lost")).unwrap();

    let preview = format!("/v1/jobs/{run}.0/deployment?rollback=true");
    team.node.get_until(&preview, "the fetch", |answer| answer["code"] == "conflict").await;
    let (status, refusal) = team.node.post(&format!("/v1/jobs/{run}.0/rollback"), json!({})).await;
    assert_eq!(status, 409, "{refusal}");
    assert_has(&refusal.to_string(), &["no longer has", &gone]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_is_refused_if_a_branch_has_moved_between_two_checkouts() {
    let workflow = SHIPS_BRANCH.replace("${{ github.ref }}", "side");
    let team = start(&workflow).await;
    let before = team.commit_at("refs/heads/side", "side");
    let steps = format!(
        "      - run: echo $GITHUB_SHA >{}/.git/refs/heads/side
      - {{ uses: actions/checkout@v4, with: {{ ref: side }} }}",
        team.git.repo().display()
    );
    team.git.commit(FILE, &format!("{workflow}{steps}")).unwrap();
    team.ended(&deploy(&team, "one").await).await.says(0, &before);

    let refused = team.cli("environment rollback team/demo production --to 1").await;
    assert_has(&refused.stderr, &["two commits for the checkout"]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_fails_if_its_matrix_would_have_other_values() {
    let workflow = "on: push
jobs:
  migrate: { runs-on: linux, environment: production, outputs: { more: '${{ vars.MORE }}' }, steps: [run: 'true'] }
  ship:
    needs: migrate
    runs-on: linux
    environment: production
    strategy: { matrix: { region: [eu, '${{ needs.migrate.outputs.more }}'] } }
    steps: [run: 'echo shipped to ${{ matrix.region }}']";
    let team = start(workflow).await;
    team.set("variable set team/demo MORE us").await;
    deploy(&team, "one").await;
    let words = "environment rollback team/demo production --to 1";
    assert_has(&run_to_end(&team, words).await.logs.concat(), &["shipped to eu", "shipped to us"]);

    team.set("variable set team/demo MORE asia").await;
    let rollback = run_to_end(&team, words).await;
    rollback.says(1, "the deployment did not have the job \"ship (asia)\"");
    assert_eq!(rollback.run["outcome"], "failed");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deployments_of_one_commit_differ_by_their_inputs() {
    let workflow = "on: { workflow_dispatch: { inputs: { version: { required: true } } } }
jobs:
  ship: { runs-on: linux, environment: production, steps: [run: 'echo shipped ${{ inputs.version }}'] }";
    let team = start(workflow).await;
    for version in ["1.0", "1.1", "2.0", "2.1"] {
        if version == "2.0" {
            team.git.commit("NOTE", "any").unwrap();
        }
        let body = json!({ "workflow": FILE, "git_ref": "main", "inputs": { "version": version } });
        let (_, receipt) = team.node.post("/v1/repos/team/demo/dispatch", body).await;
        team.node.finished(&team.node.runs_of(&receipt["delivery"]).await[0]).await;
    }

    let target = history(&team, "").await.remove(1);
    assert_eq!(
        json!([target["is_previous"], target["record"]["build"], target["record"]["inputs"]]),
        json!([true, 3, { "version": "2.0" }])
    );
    assert_has(&page(&team, HISTORY).await, &["version=1.0", "version=2.1", "(build 3)"]);
    let review = page(&team, &format!("/jobs/{}/rollback", target["job"].as_str().unwrap())).await;
    assert_has(&review, &["Roll production back to", "version=2.1", "version=2.0"]);
    assert_has(&team.set("environment show team/demo production").await, &["version=1.1"]);
    let planned = team.cli("environment rollback team/demo production --dry-run").await;
    assert_has(&planned.text(), &["(build 4, version=2.1)", "(build 3, version=2.0)"]);

    roll_back(&team).await.says(0, "shipped 2.0");
    assert_eq!(history(&team, "").await[1]["fate"]["code"], "rolled_back");
    roll_back(&team).await.says(0, "shipped 1.1");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deployments_of_one_run_differ_by_their_files() {
    let team = start(&format!("{BUILDS}{SHIPS_FILES}")).await;
    deploy(&team, "one").await;
    let second = deploy(&team, "two").await;
    run_to_end(&team, &format!("run rerun {second}")).await.says(1, "shipped files 2.2");

    roll_back(&team).await.says(1, "shipped files 2.1");
    roll_back(&team).await.says(1, "shipped files 1.1");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reviews_and_rows_name_the_matrix_values_of_the_caller() {
    let caller = "  ship:
    needs: build
    strategy: { matrix: { region: [eu, us] } }
    uses: ./.github/workflows/called.yml
    with: { env: production }";
    let called = "on: { workflow_call: { inputs: { env: { type: string } } } }
jobs:
  go: { runs-on: linux, environment: '${{ inputs.env }}', steps: [run: 'true'] }";
    let team = start(&format!("{BUILDS}{caller}")).await;
    team.set("environment set team/demo production --approval").await;
    team.git.commit(CALLED, called).unwrap();
    let run = push(&team, "one").await;
    let are_both_held = |page: &Value| page["items"][1]["status"] == "held";
    team.node.get_until(&format!("/v1{HISTORY}"), "the wait for approval", are_both_held).await;

    for (one, region) in history(&team, "").await.iter().zip(["us", "eu"]) {
        let words = [format!("ship ({region}) / go"), format!("region={region}")];
        assert_eq!(one["record"]["matrix"], json!({ "region": region }));
        for path in ["/", HISTORY, &format!("/jobs/{}/approve", one["job"].as_str().unwrap())] {
            assert_has(&page(&team, path).await, &[&words[0], &words[1]]);
        }
    }
    team.set(&format!("run cancel {run}")).await;
    team.node.finished(&run).await;
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deployment_without_its_artifact_is_not_offered() {
    let team = start(&format!("{BUILDS}{SHIPS_FILES}")).await;
    deploy(&team, "one").await;
    deploy(&team, "two").await;
    let rollback = run_to_end(&team, "environment rollback team/demo production --reason Outdated").await;
    let link = format!("/jobs/{}/rollback", rollback.run["jobs"][1]["id"].as_str().unwrap());
    deploy(&team, "three").await;
    assert_has(&page(&team, HISTORY).await, &[&link]);

    team.set(&format!("artifact remove {} dist", rollback.run["id"].as_str().unwrap())).await;
    let offers = page(&team, HISTORY).await;
    assert!(!offers.contains(&link) && !offers.contains("Roll back to"), "{offers}");
    assert_has(&offers, &["It cannot go back to", "without its artifact"]);
    let refusal = page(&team, &link).await;
    assert_has(&refusal, &["without its artifact"]);
    assert!(!refusal.contains("Outdated") && !refusal.contains("Looks safe"), "{refusal}");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_check_marks_only_the_environment_that_it_follows() {
    let workflow = "on: push
jobs:
  stage: { runs-on: linux, environment: staging, steps: [run: 'true'] }
  ship: { needs: stage, runs-on: linux, environment: production, steps: [run: 'true'] }
  smoke: { needs: ship, runs-on: linux, steps: [run: 'test $GITHUB_RUN_NUMBER != 2'] }";
    let team = start(workflow).await;
    for note in ["one", "two", "three"] {
        deploy(&team, note).await;
    }

    let builds_with = async |environment: &str, flag: &str| {
        let all = history(&team, &format!("?environment={environment}")).await;
        Vec::from_iter(all.iter().filter(|one| one[flag] == true).map(|one| one["record"]["build"].clone()))
    };
    assert_eq!(builds_with("production", "has_failed_check").await, [2]);
    assert_eq!(builds_with("production", "is_previous").await, [1]);
    assert_eq!(builds_with("staging", "has_failed_check").await.len(), 0);
    assert_eq!(builds_with("staging", "is_previous").await, [2]);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn history_has_the_order_of_deployment_also_among_old_runs() {
    let team =
        start("on: push\njobs: { ship: { runs-on: linux, environment: production, steps: [run: 'true'] } }")
            .await;
    team.set("environment set team/demo production --approval").await;
    let mut runs = Vec::new();
    for note in ["one", "two", "three", "four", "five"] {
        runs.push(push(&team, note).await);
    }
    for index in [3, 4, 1, 2, 0] {
        approve(&team, &runs[index]).await;
    }

    for is_old in [false, true] {
        if is_old {
            team.node.archive_runs().await;
        }
        let mut builds = Vec::new();
        let mut query = "?limit=1".to_owned();
        while let Some(one) = history(&team, &query).await.pop() {
            builds.push(one["record"]["build"].clone());
            query = format!("?limit=1&cursor={}", one["job"].as_str().unwrap());
        }
        assert_eq!(builds, [1, 3, 2, 5, 4]);
        assert_eq!(history(&team, "").await[1]["is_previous"], true);
    }
    team.node.stop().await;
}

async fn roll_back_to_first(team: &Team) -> Ended {
    run_to_end(team, "environment rollback team/demo production --to 1").await
}

#[tokio::test(flavor = "multi_thread")]
async fn workflows_that_deploy_one_push_do_not_replace_each_other() {
    let team = start(SHIPS_BRANCH).await;
    team.git.commit(".github/workflows/back.yml", SHIPS_BRANCH).unwrap();
    for note in ["one", "two"] {
        team.git.commit("NOTE", note).unwrap();
        for run in team.send("push", &team.push_of("refs/heads/main", "ann")).await {
            team.node.finished(&run).await;
        }
    }

    roll_back(&team).await.says(0, "shipped one");
    let all = history(&team, "").await;
    let fates = Vec::from_iter(all.iter().map(|one| one["fate"]["code"].clone()));
    assert_eq!(json!(fates), json!([null, "rolled_back", null, null, null]));
    assert!(all.iter().all(|one| one["is_previous"] != true), "{all:?}");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_fails_at_a_published_checkout_of_a_branch() {
    let other = "      - if: vars.LIBRARY
        uses: actions/checkout@v4
        with: { repository: team/lib, submodules: true }";
    let team = start(&format!("{SHIPS_BRANCH}{other}")).await;
    deploy(&team, "one").await;
    team.set("variable set team/demo LIBRARY yes").await;

    let rollback = roll_back_to_first(&team).await;
    rollback.says(0, "only if `ref` is a full commit id");
    assert_eq!(rollback.run["outcome"], "failed");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_repeats_a_job_that_builds_and_deploys() {
    let workflow = "on: push
jobs:
  build-and-deploy:
    runs-on: linux
    environment: production
    outputs: { attempt: '${{ github.run_attempt }}' }
    steps:
      - uses: actions/checkout@v4
      - { uses: actions/upload-artifact@v4, with: { name: dist, path: NOTE } }
      - run: echo shipped $(cat NOTE)
  purge:
    needs: build-and-deploy
    runs-on: linux
    environment: production
    steps: [uses: actions/download-artifact@v4, run: echo purged $(cat dist/NOTE)]";
    let team = start(workflow).await;
    deploy(&team, "one").await;

    let planned = team.cli("environment rollback team/demo production --to 1 --dry-run --json").await.json();
    assert_eq!(planned["starts"], json!(["build-and-deploy", "purge"]));
    roll_back_to_first(&team).await.says(0, "shipped one").says(1, "purged one");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deploying_job_fails_if_a_repeated_job_gives_it_something_else() {
    let workflow = "on: push
jobs:
  image: { runs-on: linux, environment: production, outputs: { id: '${{ vars.ID }}' }, steps: [run: 'true'] }
  build:
    needs: image
    runs-on: linux
    steps: [run: 'echo ${{ vars.ID }} >app', { uses: actions/upload-artifact@v4, with: { name: dist, path: app } }]
  output:
    needs: image
    runs-on: linux
    environment: production
    strategy: { matrix: { region: [eu] } }
    steps: [run: 'echo ${{ needs.image.outputs.id }}']
  files: { needs: build, runs-on: linux, environment: production, steps: [uses: actions/download-artifact@v4] }";
    let team = start(workflow).await;
    team.set("variable set team/demo ID one").await;
    deploy(&team, "one").await;
    team.set("variable set team/demo ID two").await;

    let run = roll_back_to_first(&team).await.run;
    assert_eq!(run["outcome"], "failed");
    let reasons =
        Vec::from_iter(run["jobs"].as_array().unwrap().iter().filter_map(|job| job["reason"].as_str()));
    assert_has(
        &reasons.concat(),
        &["the output \"id\" of the job \"image\" was made again", "the artifact \"dist\" was made again"],
    );
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_downloads_only_the_artifacts_that_its_job_had() {
    let more = "  ship:
    needs: build
    runs-on: linux
    environment: production
    steps:
      - { uses: actions/download-artifact@v4, with: { merge-multiple: true } }
      - run: echo shipped $(cat app)
      - { uses: actions/download-artifact@v4, with: { name: '${{ vars.NAME }}' } }
  late:
    runs-on: linux
    environment: debugging
    steps: [run: echo late >app, { uses: actions/upload-artifact@v4, with: { name: late, path: app } }]";
    let team = start(&format!("{BUILDS}{more}")).await;
    team.set("environment set team/demo debugging --approval").await;
    team.set("variable set team/demo NAME dist").await;
    let run = push(&team, "one").await;
    let has_shipped = |run: &Value| run["jobs"][1]["outcome"] == "succeeded";
    team.node.get_until(&format!("/v1/runs/{run}"), "the deployment", has_shipped).await;
    team.set(&format!("job approve {run}/late")).await;
    team.node.finished(&run).await;
    team.set("variable set team/demo NAME late").await;

    let rollback = roll_back_to_first(&team).await;
    rollback.says(1, "shipped files 1.1").says(1, "did not download the artifact \"late\"");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_rollback_keeps_its_target() {
    let team = start(&SHIPS_BRANCH.replace("github.ref", "vars.BRANCH")).await;
    team.set("variable set team/demo BRANCH main").await;
    deploy(&team, "one").await;
    deploy(&team, "two").await;

    team.set("variable set team/demo BRANCH side").await;
    assert_eq!(roll_back(&team).await.run["outcome"], "failed");
    team.set("variable set team/demo BRANCH main").await;
    roll_back(&team).await.says(0, "shipped one");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_fails_rather_than_skip_a_job_that_has_deployed() {
    let workflow = "on: push
jobs:
  migrate: { runs-on: linux, environment: production, outputs: { go: '${{ vars.GO }}' }, steps: [run: 'true'] }
  ship:
    needs: migrate
    if: needs.migrate.outputs.go == 'yes'
    runs-on: linux
    environment: production
    steps: [run: echo shipped $GITHUB_RUN_NUMBER]";
    let team = start(workflow).await;
    team.set("variable set team/demo GO yes").await;
    deploy(&team, "one").await;
    deploy(&team, "two").await;

    team.set("variable set team/demo GO no").await;
    let rollback = roll_back(&team).await;
    rollback.says(1, "its `if` is false now");
    assert_eq!(rollback.run["outcome"], "failed");
    team.set("variable set team/demo GO yes").await;
    roll_back(&team).await.says(1, "shipped 1");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn green_rerun_of_a_check_clears_its_deployment() {
    let smoke = "  smoke: { needs: ship, runs-on: linux, steps: [run: 'test $GITHUB_RUN_ATTEMPT != 1'] }";
    let team = start(&format!("{SHIPS_BRANCH}{smoke}")).await;
    let run = deploy(&team, "one").await;
    assert_eq!(history(&team, "").await[0]["has_failed_check"], true);

    run_to_end(&team, &format!("run rerun {run} --failed")).await;
    assert_ne!(history(&team, "").await[0]["has_failed_check"], true);
    team.node.stop().await;
}
