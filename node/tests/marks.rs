//! A real node marks an attempt at the first step that can act outside the cluster, and the API shows that.

use serde_json::{Value, json};

use crate::github_support::OnGitHub;
use crate::teams_support::Connected;
use crate::trust_support::Team;

const JOBS: &str = r#"on: push
concurrency: { group: tests, cancel-in-progress: true }
jobs:
  plain:
    runs-on: linux
    env: { HAS_KEY: "${{ secrets.KEY != '' }}" }
    steps: [uses: actions/checkout@v4, run: test $HAS_KEY = true]
  secret:
    runs-on: linux
    steps: [run: echo tested, { name: Upload, run: 'test -n "$KEY"', env: { KEY: '${{ secrets.KEY }}' } }]
  identity:
    runs-on: linux
    permissions: { contents: read, id-token: write }
    steps: [uses: actions/checkout@v4, run: 'test -n "$ACTIONS_ID_TOKEN_REQUEST_TOKEN"']
  live: { runs-on: linux, environment: live, steps: [run: echo one, run: echo two] }
  queue: { runs-on: linux, concurrency: queue, steps: [run: echo one] }
  words: { runs-on: linux, steps: [run: echo tested, run: echo terraform apply] }
"#;

fn steps_and_causes(run: &Value) -> Value {
    let of_job = |job: &Value| json!([job["key"], job["mark"]["step"], job["mark"]["cause"]]);
    run["jobs"].as_array().unwrap().iter().map(of_job).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn job_shows_the_step_and_the_cause_of_its_mark() {
    let team =
        Team::start(JOBS, |config| config.http.public_url = "https://ci.example.com/".to_owned()).await;
    team.set("secret set team/demo KEY").await;

    let ended = team.push("refs/heads/main").await;
    assert_eq!(ended.run["outcome"], "succeeded", "{:#?}", ended.logs);
    let expected = json!([
        ["plain", null, null],
        ["secret", 1, "secret"],
        ["identity", 1, "identity_token"],
        ["live", 0, "environment"],
        ["queue", 0, "concurrency"],
        ["words", 1, "words"],
    ]);
    assert_eq!(steps_and_causes(&ended.run), expected);
    assert_eq!(ended.run["jobs"][1]["mark"]["text"], "step 2 (Upload) had begun, with a secret");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn writing_token_marks_its_step_also_after_a_renewal() {
    let node = Connected::node(240).await;
    let shared = tempfile::tempdir().unwrap();
    let go = node.share(shared.path()).join("go");
    let workflow = "on: push
jobs:
  writes:
    runs-on: linux
    permissions: { issues: write }
    steps: [run: 'until [ -e GO ]; do sleep 0.05; done', run: 'test -n ${{ github.token }}']
  reads: { runs-on: linux, needs: writes, steps: [run: 'test -n \"${{ github.token }}\"'] }";
    let workflow = workflow.replace("GO", shared.path().join("go").to_str().unwrap());
    let world = OnGitHub::connect_node(node, &workflow).await;
    world.enable().await;
    world.forge.set_token_seconds(6);
    world.push("ada");

    // The node asks for the third token only once it has taken the second.
    let is_for_job = |request: &Value| request["repositories"].is_array();
    let requests = || world.forge.token_requests().into_iter().filter(is_for_job).count();
    fixtures::wait::until("the token is renewed", async || (requests() >= 3).then_some(())).await;
    std::fs::write(go, "").unwrap();

    let (run, log) = world.ended(1).await;
    assert_eq!(run["outcome"], "succeeded", "{log}");
    assert_eq!(steps_and_causes(&run), json!([["writes", 1, "writing_token"], ["reads", null, null]]));
    world.node.stop().await;
}
