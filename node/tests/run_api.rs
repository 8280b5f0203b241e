//! Jobs ask `GITHUB_API_URL` about Troupe's runs.

use crate::github_support::{FILE, OnGitHub};
use crate::project_support::assert_has;

const WORKFLOW: &str = r#"on: push
env: { TOKEN: '${{ github.token }}' }
jobs:
  ask:
    runs-on: linux
    steps:
      - run: echo "built $GITHUB_SHA" >built.txt
      - uses: actions/upload-artifact@v4
        with: { name: built, path: built.txt }
      - run: |
          get() { curl --silent --location --header "Authorization: Bearer $TOKEN" "$GITHUB_API_URL/repos/$GITHUB_REPOSITORY$1" "${@:2}"; }
          own=/actions/runs/$GITHUB_RUN_ID
          get "$own" | jq -r '"own: \(.status) \(.head_branch) #\(.run_number) \(.event)"'
          get "$own/jobs" | jq -r '.jobs[] | "job: \(.name) \(.status)"'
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
