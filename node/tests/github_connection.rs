//! What one connection to GitHub gives: tokens for jobs, dispatches, and builds without an open port.

use fixtures::{MockForge, PrivateGit};
use serde_json::{Value, json};

use crate::project_support::assert_has;
use crate::support::Alone;
use crate::teams_support::Connected;
use crate::web::Browser;

const FILE: &str = ".github/workflows/ci.yml";
const BOT: &str = "troupe[bot]";

struct OnGitHub {
    node: Alone,
    forge: MockForge,
    git: PrivateGit,
    id: u64,
}

impl OnGitHub {
    /// Connects an App that is installed for `acme`, whose repository `app` is not enabled yet.
    async fn connect(workflow: &str) -> Self {
        let (node, forge) = (Connected::node(240).await, MockForge::github().unwrap());
        let urls = ["/login/hub/callback", "/v1/connections/hub/webhook"].map(|path| node.url(path));
        let app = forge.register_application(&urls[0], &urls[1]).unwrap();
        let git = PrivateGit::named("acme/app", workflow, "", "").unwrap();
        let id = forge.add_repo("acme/app", &git.url());
        forge.set_head(id, "main", &git.commit("README", "").unwrap()).unwrap();
        forge.set_installed("acme", true);
        let body = json!({
            "kind": "github", "url": forge.url(), "groups": ["acme", "solo"], "client_id": app.client_id,
            "client_secret": app.client_secret, "private_key": app.private_key, "webhook_secret": app.webhook_secret,
        });
        assert_eq!(node.put("/v1/connections/hub", body).await.0, 201);
        Self { node, forge, git, id }
    }

    async fn enable(&self) -> Value {
        let (status, answer) = self.node.put("/v1/connections/hub/repos/acme/app", Value::Null).await;
        assert!(status.is_success(), "{answer}");
        answer
    }

    fn push(&self, user: &str) -> (String, Vec<u16>) {
        let commit = self.git.commit("change", &rand::random::<u64>().to_string()).unwrap();
        let codes = self.forge.push(self.id, "main", &commit, user).unwrap();
        (commit, codes)
    }

    /// Waits for the end of the run with this number. Returns it, with the log of its first job.
    async fn ended(&self, number: u64) -> (Value, String) {
        let run = self.node.run_until(|run| run["number"] == number && run["outcome"].is_string()).await;
        let log = self.node.url(&format!("/v1/attempts/{}.0/1/log", run["id"].as_str().unwrap()));
        (
            run,
            self.node.http.get(log).bearer_auth(&self.node.token).send().await.unwrap().text().await.unwrap(),
        )
    }

    /// Waits until all deliveries are expanded, and returns how many runs there are.
    async fn count_runs(&self) -> usize {
        self.node.until_state("all is expanded", |state| state.pending_deliveries.is_empty()).await;
        self.node.store().state().runs.len()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn job_waits_for_its_token_and_gets_new_ones_also_in_its_checkout() {
    let workflow = "on: push
permissions: { contents: write }
env: { FIRST: '${{ github.token }}' }
jobs:
  release:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: |
          in_git() { git config --get-regexp extraheader | sed 's/.* //' | base64 -d | cut -d: -f2; }
          until [ \"$(in_git)\" != \"$FIRST\" ]; do sleep 0.1; done
          echo \"in git: $(in_git)\"; printf %s \"$FIRST\" >first
      - run: |
          test \"$FIRST\" != \"$(cat first)\" && test '${{ secrets.GITHUB_TOKEN }}' = \"$FIRST\" && echo \"later: $FIRST\"";
    let world = OnGitHub::connect(workflow).await;
    world.enable().await;
    world.forge.set_token_seconds(12);
    world.forge.limit_job_tokens(2);
    world.push("ada");
    let (run, log) = world.ended(1).await;
    assert_eq!(run["outcome"], "succeeded", "{run} {log}");
    let lines = [
        "has waited for its token",
        "cannot write contents, because the GitHub App lacks",
        "in git: ***\n",
        "later: ***\n",
    ];
    assert_has(&log, &lines);
    world.forge.wait_for_revoked_tokens(1).unwrap();
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn token_of_a_job_starts_runs_only_by_a_dispatch() {
    let workflow = "on: { push: {}, issue_comment: {}, repository_dispatch: { types: [deploy] }, workflow_dispatch: { inputs: { to: { default: test } } } }
jobs: { say: { runs-on: linux, steps: [run: 'echo \"got ${{ github.event.client_payload.version }}${{ inputs.to }}\"'] } }";
    let world = OnGitHub::connect(workflow).await;
    world.enable().await;
    let send = |event: &str, body: Value| world.forge.send_webhook(world.id, event, body, BOT).unwrap();
    assert_eq!(world.push(BOT).1, [202]);
    assert_eq!(send("issue_comment", json!({ "action": "created", "issue": {}, "comment": {} })), [200]);
    assert_eq!(send("workflow_dispatch", json!({ "workflow": FILE, "ref": "refs/pull/1/head" })), [200]);
    assert_eq!(world.count_runs().await, 0);

    for number in [1, 2] {
        send("repository_dispatch", json!({ "action": "deploy", "client_payload": { "version": "1.2" } }));
        assert_has(&world.ended(number).await.1, &["got 1.2\n"]);
    }
    send("workflow_dispatch", json!({ "workflow": FILE, "ref": "refs/heads/main", "inputs": null }));
    assert_has(&world.ended(3).await.1, &["got test\n"]);
    world.push("renovate[bot]");
    world.ended(4).await;
    let is_for_job = |request: &Value| request["repositories"].is_array();
    assert!(!world.forge.token_requests().iter().any(is_for_job), "no step could read a token");
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn webhooks_that_cannot_reach_the_cluster_are_fetched_once() {
    let world = OnGitHub::connect("on: push\njobs: { test: { runs-on: linux, steps: [run: 'true'] } }").await;
    world.forge.set_losing_webhooks(true);
    world.enable().await;
    world.push(BOT);
    for number in [1, 2] {
        let (commit, codes) = world.push("ada");
        assert_eq!(codes, [0]);
        // A new watcher, as on a new leader, does not know what was fetched.
        assert_eq!(world.node.put("/v1/connections/hub", json!({})).await.0, 200);
        assert_eq!(world.ended(number).await.0["commit"], commit);
    }
    let check = world.forge.wait_for_check_run(|check| check.conclusion == "success").unwrap();
    world.forge.request_rerun(&check, "bob").unwrap();
    world.node.run_until(|run| run["rerun_by"] == "bob").await;
    assert_eq!(world.count_runs().await, 3);
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn workflow_that_is_off_on_github_stays_off_until_it_is_enabled_here() {
    let world = OnGitHub::connect("on: push\njobs: { test: { runs-on: linux, steps: [run: 'true'] } }").await;
    world.forge.change_repo(world.id, |repo| repo.disabled_workflows.push(FILE.to_owned())).unwrap();
    assert_has(&world.enable().await.to_string(), &["ci.yml is disabled, as it is in the forge"]);
    world.push("ada");
    assert_eq!(world.count_runs().await, 0);

    let browser = Browser::with_token(&world.node, &world.node.token).await;
    assert_has(&browser.page("/repos/acme/app").await, &["Disabled.", "form=enable-workflow"]);
    let fields = browser.fields("/settings/acme/app?form=visibility").await;
    let enabled =
        browser.post(&format!("/settings/acme/app?form=enable-workflow&name={FILE}"), &fields).await;
    assert_eq!(enabled.status(), 303);
    // It has moved here, so GitHub's switch no longer counts.
    assert_eq!(world.enable().await["warnings"], json!([]));
    world.push("ada");
    world.ended(1).await;
    world.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn listed_login_signs_in_without_an_organisation() {
    let world = OnGitHub::connect("on: push").await;
    for (login, is_admitted) in [("solo", true), ("other", false)] {
        world.forge.add_user(login);
        world.forge.sign_in_as(login);
        assert_eq!(Browser::with_connection(&world.node, "hub").await.is_ok(), is_admitted, "{login}");
    }
    world.node.stop().await;
}
