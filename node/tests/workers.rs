//! Jobs on workers, and pools. worker_protocol.rs has what a worker must not get.

use fixtures::{PrivateGit, SshGit, WebhookServer};
use node::server::RunningNode as _;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use crate::cli_support::{self, Done};
use crate::project_support::{assert_has, id};
use crate::support::{Alone, SECRET, read};
use crate::trust_support::Team;

const WORKFLOW: &str = "on: push
jobs:
  build:
    runs-on: linux
    outputs: { word: '${{ steps.make.outputs.word }}' }
    steps:
      - uses: actions/checkout@v4
        with: { lfs: true }
      - id: make
        run: echo word=hello >>$GITHUB_OUTPUT; echo ${{ secrets.USED }} | tr a-z A-Z; cat large.bin | tee built kept
      - uses: actions/upload-artifact@v4
        with: { name: out, path: built }
      - uses: actions/cache/save@v4
        with: { key: one, path: kept }
  test:
    runs-on: other
    needs: build
    steps:
      - uses: actions/download-artifact@v4
        with: { name: out }
      - uses: actions/cache/restore@v4
        with: { key: one, path: kept }
      - run: echo ${{ needs.build.outputs.word }} ${{ vars.WHO }} $(cat built kept)
";

pub async fn troupe(node: &Alone, words: &str) -> Done {
    let mut command = cli_support::command(&[&node.url("")], &node.token, &Vec::from_iter(words.split(' ')));
    cli_support::finish(command.spawn().unwrap()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn workers_build_a_private_repository_and_their_output_outlives_them() {
    let git = PrivateGit::start(WORKFLOW, "ann", "stored-password").unwrap();
    git.commit("large.bin", &git.large_file(b"large\n")).unwrap();
    git.commit(".gitattributes", "*.bin filter=lfs").unwrap();
    // More than a worker repeats its request.
    git.limit_batches(5);
    let node = Alone::with_worker(|config| config.node.slots = 1).await;
    let mut other = node
        .add_worker("other", |config| (config.node.slots, config.node.labels) = (1, vec!["other".to_owned()]))
        .await;
    node.put(
        "/v1/repos/demo",
        json!({ "clone_url": git.url(), "webhook_secret": SECRET, "token": "ann:stored-password" }),
    )
    .await;
    node.put("/v1/repos/demo/secrets/USED", json!({ "value": "used-value" })).await;
    node.put("/v1/repos/demo/variables/WHO", json!({ "value": "world" })).await;
    let (run, log) = node.pushed(&git.repo()).await;
    assert_eq!(run["outcome"], "succeeded", "{log}{run:#}");
    assert_has(&log, &["USED-VALUE"]);
    assert_has(&troupe(&node, "audit").await.text(), &["job.secrets", "node:worker", "USED"]);

    let through = |path: &str| node.http.get(format!("http://{}{path}", other.http_addr));
    assert_eq!(through("/v1/nodes").send().await.unwrap().status(), StatusCode::UNAUTHORIZED);
    assert_eq!(read(through("/readyz").send().await.unwrap()).await.1["ready"], true);
    let (_, seen) = read(through("/v1/nodes/other").bearer_auth(&node.token).send().await.unwrap()).await;
    assert_eq!((&seen["worker"], &seen["linked_to"]), (&json!(true), &json!("alone")));
    assert_eq!(node.store().known_members().len(), 1);

    for name in ["worker", "other"] {
        assert_eq!(troupe(&node, &format!("cluster remove {name}")).await.code, 0);
    }
    assert_has(&other.failed().await.to_string(), &["was removed"]);
    assert_has(&troupe(&node, &format!("logs {}", id(&run))).await.text(), &["hello world large large"]);
    assert_has(&troupe(&node, "jobs").await.text(), &[" worker ", " other "]);
    let (_, storage) = node.get("/v1/storage").await;
    assert!(storage["unavailable"] == 0 && storage["blobs"].as_u64() >= Some(5), "{storage}");
    other.stop().await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_fetches_over_ssh_without_the_key() {
    let steps = "[{ uses: actions/checkout@v4 }, { run: ls .github/workflows }]";
    let git =
        SshGit::start(&format!("on: push\njobs: {{ test: {{ runs-on: linux, steps: {steps} }} }}")).unwrap();
    let node = Alone::with_worker(|config| config.node.slots = 1).await;
    node.put(
        "/v1/repos/demo",
        json!({ "clone_url": git.url(), "webhook_secret": SECRET, "ssh_key": git.key("right").unwrap() }),
    )
    .await;
    let (run, log) = node.pushed(&git.repo()).await;
    assert!(run["outcome"] == "succeeded" && log.contains("ci.yml"), "{log}");
    assert!(!node.data_dir().join("mirrors/.keys").exists());
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pool_shows_its_demand_and_sets_what_its_workers_offer() {
    let node = Alone::with_worker(|_| {}).await;
    assert_has(&troupe(&node, "pool set big --provider none").await.stderr, &["pools.providers"]);
    assert_has(
        &troupe(&node, "token create one --right worker --pool big").await.stderr,
        &["neither nodes nor settings"],
    );
    assert_has(&troupe(&node, "pool set big --labels big --slots 2").await.text(), &["the new pool big"]);
    assert_has(&troupe(&node, "pool set big --min 11").await.stderr, &["min", "0 to 10"]);
    assert_eq!(troupe(&node, "pool set big --max 5").await.code, 0);
    for _ in 0..3 {
        node.post("/v1/runs", json!({ "script": "true", "labels": ["big"] })).await;
    }
    let (_, pool) = node.get("/v1/pools/big").await;
    assert_eq!(["nodes", "wanted_nodes", "unmet_jobs"].map(|name| pool[name].as_u64()), [0, 2, 3].map(Some));
    assert_has(&node.run_until(|_| true).await.to_string(), &["a new worker of the pool big"]);
    let page =
        node.http.request(Method::GET, node.url("/nodes")).header("cookie", node.session_cookie().await);
    assert_has(&page.send().await.unwrap().text().await.unwrap(), &["Unmet jobs", "0 to 5"]);

    let worker = node.add_worker("one", |config| config.node.pool = "big".to_owned()).await;
    node.until_state("no job is open", |state| state.open_jobs == 0).await;
    assert_eq!(node.get("/v1/pools/big").await.1["wanted_nodes"], 0);
    worker.stop().await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn webhook_creates_a_machine_and_deletes_it_if_it_never_joins() {
    let provider = WebhookServer::start(&[]).unwrap();
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, notify::new_secret() + "\n").unwrap();
    let settings = node::config::Provider {
        url: provider.url(),
        secret_file: secret.path().into(),
        command: Vec::new(),
    };
    let node =
        Alone::with_worker(|config| config.pools.providers = [("cloud".to_owned(), settings)].into()).await;
    assert_eq!(
        troupe(&node, "pool set rented --provider cloud --min 1 --start-timeout 1s --cooldown 1h").await.code,
        0
    );
    let calls = tokio::task::block_in_place(|| provider.received(3)).unwrap();
    assert!(calls.iter().all(|call| call.signature.starts_with("v1,")));
    let [create, delete] = ["create", "delete"].map(|action| {
        calls
            .iter()
            .map(|call| serde_json::from_str::<Value>(&call.body).unwrap())
            .find(|body| body["action"] == action)
            .unwrap()
    });
    assert_eq!((&create["machine"], &create["pool"]), (&delete["machine"], &json!("rented")));
    node.until_state("no machine is left", |state| state.machines.is_empty()).await;
    let ticket: raft_store::JoinTicket = create["join"].as_str().unwrap().parse().unwrap();
    assert_eq!(node.store().state().admits_workers(&ticket.hash()), None);
    assert_has(&troupe(&node, "health").await.text(), &["the pool rented failed", "did not join within 1"]);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn broken_provider_is_named_and_its_pool_can_be_removed() {
    let provider = |(name, program): (&str, &str)| {
        (name.to_owned(), node::config::Provider { command: vec![program.to_owned()], ..Default::default() })
    };
    let providers = [("typo", "/no/such"), ("broken", "false")].map(provider).into();
    let node = Alone::with_worker(|config| {
        config.pools.providers = providers;
        config.node.labels = vec!["bad".to_owned()];
    })
    .await;
    assert_has(&troupe(&node, "pool set bad --provider typo").await.stderr, &["cannot use /no/such"]);
    assert_eq!(troupe(&node, "pool set bad --provider broken --labels bad --max 0").await.code, 0);
    let reason = async |memory: u32| {
        let (_, run) =
            node.post("/v1/runs", json!({ "script": "true", "labels": ["bad"], "memory_mib": memory })).await;
        node.get(&format!("/v1/runs/{}", id(&run))).await.1["jobs"][0]["reason"].to_string()
    };
    assert_has(&reason(8192).await, &["8192 MiB"]);
    assert_has(&reason(64).await, &["its maximum is 0"]);
    assert_eq!(troupe(&node, "pool set bad --max 1").await.code, 0);
    node.until_state("a round has failed", |state| {
        state.pools.iter().any(|(_, pool)| pool.failed_rounds > 0)
    })
    .await;
    assert_has(&reason(64).await, &["its last machines have failed"]);
    assert_has(&troupe(&node, "pool remove bad").await.stderr, &["it has machines", "--force"]);
    assert_has(&troupe(&node, "pool remove bad --force").await.stderr, &["delete bad-"]);
    assert!(node.store().state().machines.is_empty() && node.store().state().pools.is_empty());
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_does_not_use_its_mirror_of_a_submodule_that_is_now_refused() {
    let workflow = "on: push\njobs: {a: {runs-on: linux, steps: [{uses: actions/checkout@v4, with: {submodules: true}}, {run: cat lib/NOTE}]}}";
    let team = Team::on_worker(workflow).await;
    team.add_library();
    team.set("repo add team/demo URL --submodule ../lib.git").await;
    team.push("refs/heads/main").await.says(0, "note of lib");
    // A forge answers 404 for a repository that the token may not read.
    std::fs::remove_dir_all(team.git.repo().with_file_name("lib")).unwrap();
    team.push("refs/heads/main")
        .await
        .is("protected_ref", "failed")
        .says(0, "cannot find or read the repository");
    team.node.stop().await;
}
