//! A run that fails for a cause outside its commit goes on once that is mended.

use fixtures::PrivateGit;
use serde_json::Value;

use crate::project_support::assert_has;
use crate::setup_support::MAIN;
use crate::trust_support::{Ended, Team};

const HELLO: &str = "runs: {using: composite, steps: [{shell: sh, run: echo the action ran}]}";

/// Returns a team whose server of actions has the repository tools/all, without a tag.
async fn start(workflow: &str) -> (Team, PrivateGit) {
    let tools = PrivateGit::named("tools/all", "", "", "").unwrap();
    tools.commit("action.yml", HELLO).unwrap();
    let source = tools.url().replace("/tools/all", "");
    (Team::start(workflow, |config| config.actions.source = source).await, tools)
}

async fn rerun(team: &Team, run: &Ended, options: &str) -> Ended {
    let made = team.set(&format!("run rerun {} --json{options}", run.run["id"].as_str().unwrap())).await;
    let made: Value = serde_json::from_str(&made).unwrap();
    team.ended(made["id"].as_str().unwrap()).await
}

fn outcomes(run: &Ended) -> Vec<&str> {
    run.run["jobs"].as_array().unwrap().iter().map(|job| job["outcome"].as_str().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_action_fails_only_a_job_that_runs_and_a_rerun_finds_it() {
    let workflow = "on: push
jobs:
  test: { runs-on: linux, steps: [run: 'echo build ${{ github.run_number }} of ${{ github.run_id }}'] }
  skipped: { if: github.event_name == 'pull_request', runs-on: linux, steps: [uses: tools/all@never] }
  skipped_later: { needs: test, if: github.ref == 'other', runs-on: linux, steps: [uses: tools/all@never] }
  lint: { runs-on: linux, steps: [uses: tools/all@v1, uses: tools/all@v2] }";
    let (team, tools) = start(workflow).await;

    let first = team.push(MAIN).await;
    assert_eq!(outcomes(&first), ["succeeded", "skipped", "skipped", "failed"]);
    assert_has(&first.run["warnings"].to_string(), &["all@never", "all@v1", "all@v2"]);
    assert_has(&first.run["jobs"][3].to_string(), &["all@v1", "all@v2", "rerun all jobs"]);

    for tag in ["v1", "v2"] {
        fixtures::git(&tools.repo(), &["tag", tag]).unwrap();
    }
    let second = rerun(&team, &first, "").await;
    assert_eq!(outcomes(&second), ["succeeded", "skipped", "skipped", "succeeded"]);
    let build = |run: &Ended| {
        run.logs[0]
            .lines()
            .rfind(|line| line.contains("build 1 of"))
            .unwrap()
            .split_once("build")
            .unwrap()
            .1
            .to_owned()
    };
    assert_eq!(build(&second), build(&first));
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn run_without_jobs_is_read_again_at_its_own_commit() {
    let called =
        "on: workflow_call\njobs: { test: { runs-on: linux, steps: [run: 'echo at ${{ github.sha }}'] } }";
    let workflow = "on: { push: { paths: ['**'] } }\njobs: { call: { uses: tools/all/.github/workflows/test.yml@main } }";
    let (team, tools) = start(workflow).await;

    let first = team.push(MAIN).await;
    let commit = first.run["commit"].as_str().unwrap();
    let refused = team.cli(&format!("run rerun {}", first.run["id"].as_str().unwrap())).await;
    assert!(refused.code != 0 && refused.stderr.contains("there is no workflow"), "{}", refused.stderr);

    tools.commit(".github/workflows/test.yml", called).unwrap();
    team.git.commit(crate::trust_support::FILE, "not a workflow").unwrap();
    let second = rerun(&team, &first, " --failed").await;
    assert_eq!((&second.run["outcome"], &second.run["rerun_of"]), (&"succeeded".into(), &first.run["id"]));
    assert!(second.logs.concat().contains(&format!("at {commit}")), "{:?}", second.logs);

    let state = team.node.store().state();
    let verdict = state.verdict(*state.repos.first().unwrap().0, commit).result;
    assert!(verdict.passes(), "{verdict:?}");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dispatch_on_a_misspelled_branch_is_refused_and_makes_no_run() {
    let (team, _tools) =
        start("on: workflow_dispatch\njobs: { a: { runs-on: linux, steps: [run: 'true'] } }").await;
    let refused = team.cli("dispatch team/demo ci.yml --ref mian").await;
    assert!(refused.code != 0 && refused.stderr.contains("mian"), "{}", refused.stderr);
    assert!(team.node.store().state().runs.is_empty());
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn folder_of_the_machine_fails_only_its_job() {
    let workflow = "on: push
jobs:
  test: { runs-on: linux, steps: [run: 'true'] }
  socket: { runs-on: linux, container: {image: x, volumes: ['/var/run/docker.sock:/s']}, steps: [run: 'true'] }";
    let (team, _tools) = start(workflow).await;

    let run = team.push(MAIN).await;
    assert_eq!(outcomes(&run), ["succeeded", "failed"]);
    run.says(1, "ci.yml:4:61: volumes are by name");
    team.node.stop().await;
}
