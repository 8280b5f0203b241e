//! Jobs ask `GITHUB_API_URL` about Troupe's runs.

use crate::github_support::{FILE, OnGitHub};
use crate::project_support::assert_has;

const WORKFLOW: &str = r#"on: push
permissions: { contents: read, actions: read }
env: { TOKEN: '${{ github.token }}' }
jobs:
  ask:
    runs-on: linux
    steps:
      - run: echo "built $GITHUB_SHA" >built.txt
      - uses: actions/upload-artifact@v4
        with: { name: built, path: built.txt }
      - env: { CHECK_RUN: '${{ job.check_run_id }}' }
        run: |
          get() { curl --silent --location --header "Authorization: Bearer $TOKEN" "$GITHUB_API_URL/repos/$GITHUB_REPOSITORY$1" "${@:2}"; }
          own=/actions/runs/$GITHUB_RUN_ID
          get "$own" | jq -r '"own: \(.status) \(.head_branch) #\(.run_number) \(.event)"'
          get "$own/jobs" | jq -r '.jobs[] | "job: \(.name) \(.status)"'
          test "$(get "$own/jobs" | jq '.jobs[0].id')" = "$CHECK_RUN"
          workflow=$(get "$own" | jq .workflow_id)
          get "/actions/workflows/$workflow/runs?branch=main&status=success" | jq -r '"green: \(.total_count) \(.workflow_runs[0].head_sha)"'
          get "/actions/runs?per_page=1" --dump-header - --output /dev/null | grep -i ^link || true
          oldest=$(get "/actions/artifacts?name=built" | jq '.artifacts[-1].id')
          if [ "$oldest" != null ]; then get "/actions/artifacts/$oldest/zip" --output old.zip; python3 -m zipfile -e old.zip old; cat old/built.txt; fi
          get "$own/cancel" --request POST | jq -r .message
          get /branches/main | jq -r '"forge: \(.commit.sha)"'
"#;

#[tokio::test(flavor = "multi_thread")]
async fn runs_jobs_and_artifacts_come_from_the_cluster_and_the_rest_from_the_forge() {
    let world = OnGitHub::connect(WORKFLOW).await;
    world.enable().await;
    let before_the_move = serde_json::json!({ "path": FILE, "head_sha": "0123" });
    world.forge.change_repo(world.id, |repo| repo.actions.runs.push(before_the_move)).unwrap();
    let (first, _) = world.push("ada");
    assert_has(
        &world.ended(1).await.1,
        &["own: in_progress main #1 push", "job: ask in_progress", "green: 1 0123"],
    );
    let (second, _) = world.push("ada");
    let (run, log) = world.ended(2).await;
    assert_eq!(run["outcome"], "succeeded", "{log}");
    let lines = [format!("green: 1 {first}"), format!("built {first}"), format!("forge: {second}")];
    assert_has(&log, &lines.each_ref().map(String::as_str));
    assert_has(&log, &["page=2>; rel=\"next\"", "jobs can only read runs"]);
    assert!(!world.forge.calls().iter().any(|call| call.target.contains("/actions/runs")));
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_and_jobs_have_the_fields_and_names_of_github() {
    let workflow = r#"on: push
jobs:
  ask:
    needs: call
    runs-on: linux
    steps:
      - run: |
          get() { curl --silent "$GITHUB_API_URL/repos/acme/app$1" "${@:2}"; }
          jobs=/actions/runs/$GITHUB_RUN_ID/jobs
          get /actions/runs | jq -r '"tree \(.workflow_runs[0].head_commit.tree_id)"'
          get "$jobs" | jq -c '[.jobs[].name] | sort'
          get "$jobs" | jq -c '[.jobs[] | select(.runner_name == env.RUNNER_NAME) | .name]'
          get "$jobs?per_page=1&page=2" --dump-header - --output /dev/null
          get "/actions/jobs/$(get "$jobs" | jq '.jobs[0].id')/logs"
          get /actions/caches
  call:
    name: Release
    strategy: { matrix: { for: [a/b, c] } }
    uses: ./.github/workflows/called.yml"#;
    let world = OnGitHub::connect(workflow).await;
    let called = "on: workflow_call\njobs: { build: { runs-on: linux, steps: [run: 'true'] } }";
    world.git.commit(".github/workflows/called.yml", called).unwrap();
    world.enable().await;
    world.push("ada");
    let (run, _) = world.ended(1).await;
    let log = world.troupe(&format!("logs {}", run["id"].as_str().unwrap())).await.text();
    let tree = fixtures::git(&world.git.repo(), &["rev-parse", "HEAD^{tree}"]).unwrap();
    assert_has(
        &log,
        &[
            &format!("tree {}", tree.trim()),
            r#"["Release (a/b) / build","Release (c) / build","ask"]"#,
            r#"["ask"]"#,
        ],
    );
    assert_has(
        &log,
        &["page=1>; rel=\"prev\"", "page=3>; rel=\"last\"", "jobs can only read runs", "Troupe's caches"],
    );
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn address_leads_through_the_node_only_for_readers_of_runs() {
    let workflow = "on: push
permissions: read-all
jobs:
  ask:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: echo \"$RUNNER_NAME has $GITHUB_API_URL\"; sh ./ci/ask.sh; test ! -e ../../other.sh
        env: { TOKEN: '${{ github.token }}' }";
    // PyGithub insists that links have the host of its API.
    let follows_link = r#"url=$GITHUB_API_URL/repos/acme/app
        test "$(curl -s -A PyGithub/Python -H "Authorization: token $TOKEN" "$url" | jq -r .url)" = "$url""#;
    let reads_run = "curl --fail \"$GITHUB_API_URL/repos/acme/app/actions/runs/$GITHUB_RUN_ID\"";
    let world = OnGitHub::connect(workflow).await;
    world.enable().await;
    let run_script = async |number, script| {
        world.git.commit("ci/ask.sh", script).unwrap();
        world.push("ada");
        let (run, log) = world.ended(number).await;
        assert_eq!(run["outcome"], "succeeded", "{log}");
        log
    };
    let direct = format!("has {}", world.forge.api_url());
    assert_has(&run_script(1, follows_link).await, &[&direct]);
    assert_has(&run_script(2, reads_run).await, &["because this job may ask about runs"]);
    world.node.stop().await;
}
