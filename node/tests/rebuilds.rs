//! Rebuilds on a single node: what they are given, and what is kept from them. The chaos tests have a second node.

use serde_json::json;

use crate::project_support::assert_has;
use crate::provenance::{Download, dependencies, id};
use crate::setup_support::MAIN;
use crate::shells::configure;
use crate::trust_support::Team;

pub const UPLOAD: &str = "{ uses: actions/upload-artifact@v4, with: { name: dist, path: dist } }";

#[tokio::test(flavor = "multi_thread")]
async fn rebuild_gets_what_the_original_got_although_all_of_it_has_moved() {
    let workflow = r#"on: push
jobs:
  first:
    runs-on: linux
    outputs: { word: '${{ steps.say.outputs.word }}' }
    steps:
      - { id: say, run: 'echo $$ >input; echo word=$$ >>$GITHUB_OUTPUT' }
      - { uses: actions/upload-artifact@v4, with: { name: input, path: input } }
  build:
    needs: first
    runs-on: linux
    strategy: { matrix: { size: [large] } }
    x-troupe: { reproduce: true }
    steps:
      - run: echo ::add-mask::topic
      - { uses: actions/checkout@v4, with: { ref: topic } }
      - { uses: actions/checkout@v4, with: { repository: team/lib, token: t0ken, path: other } }
      - run: "mkdir late; echo 'runs: {using: composite, steps: [uses: team/lib@v1]}' >late/action.yml"
      - uses: ./late
      - { uses: actions/download-artifact@v4, with: { path: dist } }
      - { uses: actions/cache@v4, with: { path: dist/log, key: log } }
      - run: echo $(cat NOTE other/NOTE; git -C other branch) $GITHUB_RUN_ID ${{ matrix.size }} ${{ needs.first.outputs.word }} ${{ vars.OLD }} ${{ vars.NEW }} >>dist/log
      - UPLOAD
"#;
    let team = Team::start(&workflow.replace("UPLOAD", UPLOAD), configure).await;
    team.add_library();
    team.register("team/lib", json!({ "shares_actions": true, "shares_actions_with": ["team/demo"] })).await;
    team.set("variable set team/demo OLD 1").await;
    team.commit_at("refs/heads/topic", "before");
    let first = team.push(MAIN).await;
    first.is("protected_ref", "succeeded");
    assert_has(
        &first.run["warnings"].to_string(),
        &["x-troupe.reproduce", &format!("no node but {}", team.node.runner_name())],
    );

    team.commit_at("refs/heads/topic", "after");
    let library = team.git.repo().with_file_name("lib");
    std::fs::write(library.join("NOTE"), "moved").unwrap();
    fixtures::git(
        &library,
        &["-c", "user.name=t", "-c", "user.email=t@example.com", "commit", "-qam", "moved"],
    )
    .unwrap();
    fixtures::git(&library, &["tag", "-f", "v1"]).unwrap();
    team.set("variable set team/demo OLD 2").await;
    team.set("variable set team/demo NEW 3").await;
    let said = team.set("rebuild team/demo#1/build --any-node").await;
    assert_has(
        &said,
        &["same commits, images, actions and variables", "2 files reproduced, but on the same node"],
    );
    let download = Download::of(&team, &id(&first)).await;
    download.refuses("dist", "", "which is not on its own ref").await;
    download.refuses("dist", "--allow-untrusted --reproduced", "does not say").await;
    let build =
        download.verify("dist", "--allow-untrusted --json").await.json()["predicate"]["buildDefinition"]
            .take();
    assert!(!build.to_string().contains("topic"), "{build}");
    assert_eq!(
        dependencies(&build),
        ["source self@***", "source team/lib", "action team/lib@v1", "artifact input"]
    );

    let differs = team.cli("rebuild team/demo#1/first --any-node").await;
    assert_eq!(differs.code, 1);
    assert_has(&(differs.text() + &differs.stderr), &["input/input: line 1", "not reproduced", "diffoscope"]);
    assert_eq!(team.node.get("/v1/runs").await.1["items"].as_array().unwrap().len(), 1);
    cluster_state::invariants::check_state(&team.node.store().state()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn job_that_may_deploy_is_rebuilt_only_on_request_and_after_its_review() {
    let job = |key: &str, more: &str, text: &str| {
        format!(
            "  {key}: {{ runs-on: linux, {more} x-troupe: {{ artifacts: [out], reproduce: true }}, steps: [run: 'echo {text} | wc -c >out'] }}\n"
        )
    };
    let jobs = [
        job("secret", "", "${{ secrets.KEY }}"),
        job("live", "environment: live, concurrency: live,", ""),
        job("cloud", "permissions: { id-token: write },", ""),
        job("token", "", "${{ github.token }}"),
    ];
    let team = Team::start(&format!("on: push\nconcurrency: all\njobs:\n{}", jobs.concat()), configure).await;
    team.set("secret set team/demo KEY").await;
    team.set("secret set team/demo GITHUB_TOKEN").await;
    let first = team.push(MAIN).await;
    for (key, what) in
        [("secret", "the secret KEY"), ("live", "the environment live"), ("cloud", "id-token: write")]
    {
        assert_has(&first.run["warnings"].to_string(), &[what]);
        assert_has(
            &team.cli(&format!("rebuild team/demo#1/{key} --any-node")).await.stderr,
            &[what, "--with-secrets"],
        );
    }
    team.set("rebuild team/demo#1/secret --any-node --with-secrets").await;
    // Nothing says what a stored token may write, so it is withheld too.
    assert_eq!(team.cli("rebuild team/demo#1/token --any-node").await.code, 1);

    team.node.put("/v1/repos/team/demo/environments/live", json!({ "approval": true })).await;
    // Nothing answers there, so a status would stay in the outbox.
    let statuses = json!({ "forge": "gitea", "api_url": "http://127.0.0.1:1", "token": "t0ken" });
    team.register("team/demo", json!({ "statuses": statuses })).await;
    let run = team.set("rebuild team/demo#1/live --any-node --with-secrets --no-wait").await;
    assert_eq!(team.node.get(&format!("/v1/jobs/{}.0", run.trim())).await.1["state"], "held");
    team.set(&format!("job approve {}.0", run.trim())).await;
    team.ended(run.trim()).await.is("protected_ref", "succeeded");
    assert!(team.node.store().state().groups.is_empty());
    assert!(team.node.store().state().outbox.is_empty(), "the rebuild has made its commit pending");
    assert_has(&team.set("audit --action job.rebuild").await, &["secrets=true"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn replaced_input_serves_a_rebuild_until_it_is_gone() {
    let workflow = "on: push
jobs:
  first: { runs-on: linux, steps: [run: echo 1 >in, { uses: actions/upload-artifact@v4, with: { name: in, path: in } }] }
  build: { runs-on: linux, needs: first, steps: [{ uses: actions/download-artifact@v4, with: { path: dist } }, UPLOAD] }
  last:
    runs-on: linux
    needs: build
    steps: [run: echo 2 >in, { uses: actions/upload-artifact@v4, with: { name: in, path: in, overwrite: true } }]
";
    let team = Team::start(&workflow.replace("UPLOAD", UPLOAD), configure).await;
    team.push(MAIN).await.is("protected_ref", "succeeded");
    team.set("rebuild team/demo#1/build --any-node").await;

    let mut state = cluster_state::ClusterState::clone(&team.node.store().state());
    let input = state.artifacts.iter().next().unwrap().0.clone();
    state.artifacts.remove(&input);
    let refusal = state.check_rebuildable(domain::JobId { index: 1, ..input.0.job }).unwrap_err();
    assert_has(&refusal.to_string(), &["that it downloaded has expired"]);
}
