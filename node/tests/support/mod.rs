//! Starts nodes in this process, each on its own addresses, for tests of the API.

mod archiver;

use cluster_state::ClusterState;
use fixtures::SshHost;
use fixtures::wait::{Wait, saw, until};
use hmac::{Hmac, KeyInit, Mac};
use node::config::{Config, Role};
use node::server::{RunningNode as _, Server, Worker};
use raft_store::Store;
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use serde_json::Value;
use sha2::Sha256;
use testbed::addresses::Network;
use testbed::cluster::Plan;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The binary of this build.
pub const TROUPE: &str = env!("CARGO_BIN_EXE_troupe");

/// The webhook secret of test repositories.
pub const SECRET: &str = "a secret of a test";

/// The value of GitHub's signature header.
pub fn sign(secret: &str, body: &str) -> String {
    sign_bytes(secret, body.as_bytes())
}

/// Like [`sign`], for a body that is not text.
pub fn sign_bytes(secret: &str, body: &[u8]) -> String {
    let mut mac = Hmac::<Sha256>::new_from_slice(secret.as_bytes()).unwrap();
    mac.update(body);
    format!("sha256={}", hex::encode(mac.finalize().into_bytes()))
}

/// The role of the node that runs a test's jobs. scripts/test-long.sh sets `TROUPE_TEST_WORKER` to run them on a worker.
pub fn usual_role() -> Role {
    if std::env::var_os("TROUPE_TEST_WORKER").is_some() { Role::Worker } else { Role::Peer }
}

/// A node and a client with its admin token.
pub struct Alone {
    pub http: reqwest::Client,
    server: Box<Server>,
    config: Config,
    worker: Option<Worker>,
    pub token: String,
    /// The machine of all jobs, if they run through the agent.
    host: Option<Box<SshHost>>,
    dir: tempfile::TempDir,
}

impl Alone {
    pub async fn start() -> Self {
        Self::with(|_| {}).await
    }

    /// A node that waits for two others, which never start.
    pub async fn without_quorum() -> Self {
        Self::launch(|config| config.cluster.bootstrap_expect = 3).await
    }

    pub async fn with(change: impl FnOnce(&mut Config)) -> Self {
        Self::with_jobs_on(usual_role(), change).await
    }

    /// A peer whose jobs run on a node of this role.
    pub async fn with_jobs_on(role: Role, change: impl FnOnce(&mut Config)) -> Self {
        match role {
            Role::Worker => Box::pin(Self::with_worker(change)).await,
            Role::Peer => Box::pin(Self::peer(change)).await,
        }
    }

    /// A peer that admits workers. One of them gets its slots, if it has any.
    pub async fn with_worker(change: impl FnOnce(&mut Config)) -> Self {
        let mut slots = 0;
        let mut node = Self::peer(|config| {
            config.cluster.ca_key = config.cluster.ca.with_file_name("ca-key.pem");
            change(config);
            slots = std::mem::take(&mut config.node.slots);
        })
        .await;
        if slots > 0 {
            node.worker = Some(Box::pin(node.add_worker("worker", |config| config.node.slots = slots)).await);
        }
        node
    }

    pub async fn add_worker(&self, name: &str, change: impl FnOnce(&mut Config)) -> Worker {
        let mut config = self.config.clone();
        let dir = self.dir.path().join(name);
        let Config { node, cluster, secrets, github_app, http, .. } = &mut config;
        [cluster.ca, cluster.cert, cluster.key] =
            ["ca.pem", "node.pem", "node-key.pem"].map(|file| dir.join(file));
        node.name = name.to_owned();
        node.role = Role::Worker;
        node.data_dir = dir;
        http.listen = "127.0.0.1:0".to_owned();
        (cluster.ca_key, *secrets, *github_app) = Default::default();
        change(&mut config);
        let token = serde_json::json!({ "name": name, "right": "worker", "pool": config.node.pool });
        let ticket = self.post("/v1/tokens", token).await.1["token"].as_str().unwrap().parse().unwrap();
        Box::pin(node::cli::join::join(&config, &ticket, None)).await.unwrap();
        let worker = Box::pin(Worker::start(&config, TROUPE.as_ref())).await.unwrap();
        let has_announced = |state: &ClusterState| !state.node_properties(worker.node).attributes.is_empty();
        self.until_state("the worker has announced itself", has_announced).await;
        worker
    }

    async fn peer(change: impl FnOnce(&mut Config)) -> Self {
        let mut node = Box::pin(Self::launch(change)).await;
        // Until it has agreed on this release, a cluster refuses what earlier releases do not know.
        // The node announces its traits right after that.
        node.until_state("the node has announced its traits", |state| !state.traits.is_empty()).await;
        node.token = node.admin_token().unwrap();
        if std::env::var_os("TROUPE_TEST_OLD_RUNS").is_some() {
            node.archive_runs_at_once();
        }
        node
    }

    /// The admin token; only the node that formed the cluster has it.
    fn admin_token(&self) -> Option<String> {
        let path = self.dir.path().join("data").join(raft_store::TOKEN_FILE);
        Some(std::fs::read_to_string(path).ok()?.trim().to_owned())
    }

    async fn launch(change: impl FnOnce(&mut Config)) -> Self {
        // Jobs run as plain processes, and only if a test sets slots.
        let plan = Plan::single("alone", TROUPE);
        let dir = tempfile::tempdir().unwrap();
        plan.write_keys(dir.path());
        let file = plan.write_config(dir.path(), Network::unique(), 1);
        let mut config = Config::load(Some(&file)).unwrap();
        // A node in this process can say which ports it has got, so a test may start any number of them.
        config.http.listen = "127.0.0.1:0".to_owned();
        config.cluster.listen = "127.0.0.1:0".to_owned();
        config.http.max_body_bytes = 4096;
        config.http.max_hook_bytes = 4096;
        config.runner.grace_ms = 300;
        config.runner.network_guard = testbed::containers::allows_network_guard();
        // No test may ask a server of somebody else.
        config.actions.source = "http://127.0.0.1:1".to_owned();
        config.actions.node_url = String::new();
        config.actions.node_musl_url = String::new();
        config.image.base = "127.0.0.1:1/none".to_owned();
        // A busy machine can stall a request for seconds.
        config.http.header_timeout_ms = 60_000;
        config.http.body_timeout_ms = 60_000;
        // The start waits for the release, which is checked every second heartbeat.
        config.raft.heartbeat_ms = 50;
        change(&mut config);
        let host = if config.node.slots > 0 { SshHost::for_all_jobs().unwrap().map(Box::new) } else { None };
        if let Some(host) = &host {
            config.driver.command = host.driver_command();
            config.driver.takes_all_jobs = true;
            // Some tests have jobs of forks.
            config.driver.reuses_machines = false;
        }
        if config.driver.is_set() {
            node::driver::install(&config.driver, &config.node.data_dir).unwrap().set_up().unwrap();
        }
        let server = Box::new(Server::start_with(&config, TROUPE.as_ref()).await.unwrap());
        // The server may close an idle connection just when the next request is sent, so do not keep any.
        let http = reqwest::Client::builder().pool_max_idle_per_host(0).build().unwrap();
        Self { http, server, config, worker: None, token: String::new(), host, dir }
    }

    pub fn store(&self) -> &Store {
        &self.server.store
    }

    pub fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.server.http_addr)
    }

    pub fn authorized(&self, method: Method, path: &str) -> RequestBuilder {
        self.http.request(method, self.url(path)).bearer_auth(&self.token)
    }

    pub async fn get(&self, path: &str) -> (StatusCode, Value) {
        read(self.authorized(Method::GET, path).send().await.unwrap()).await
    }

    /// A wait that looks after each change of the replicated state.
    pub fn wait(&self, what: &str) -> Wait {
        Wait::long(what).on(self.store().applied())
    }

    pub async fn until_state(&self, what: &str, wanted: impl Fn(&ClusterState) -> bool) {
        self.wait(what).until(async || wanted(&self.store().state()).then_some(())).await;
    }

    /// Waits until nothing is left to seal, sign or send for any run, and returns their groups.
    pub async fn until_runs_are_at_rest(&self) -> Vec<Vec<domain::RunId>> {
        let look = async || {
            let state = self.store().state();
            let groups = state.runs_to_archive(state.now, 0).concat();
            (groups.concat().len() == state.runs.len()).then_some(groups)
        };
        self.wait("all runs may leave memory").until(look).await
    }

    /// From now on, each request finds the finished runs archived. `TROUPE_TEST_OLD_RUNS` turns that on for every node.
    pub fn archive_runs_at_once(&self) {
        archiver::install(&self.server);
    }

    /// Returns a state that has the run, even if it is archived.
    pub async fn state_with_run(&self, run: domain::RunId) -> std::sync::Arc<cluster_state::ClusterState> {
        self.server.storage.overlay(vec![run.into()], clock::now()).await.unwrap().state
    }

    /// Moves all runs into one segment.
    pub async fn archive_runs(&self) {
        self.server.storage.archive_runs(self.until_runs_are_at_rest().await).await.unwrap();
        assert!(self.store().state().runs.is_empty());
    }

    /// Waits until the answer for a path matches, and returns it.
    pub async fn get_until(&self, path: &str, what: &str, wanted: impl Fn(&Value) -> bool) -> Value {
        self.wait(&format!("{path} {what}"))
            .until(async || Some(self.get(path).await.1).filter(&wanted))
            .await
    }

    /// Waits until a run has finished, and returns it.
    pub async fn finished(&self, run: &str) -> Value {
        self.get_until(&format!("/v1/runs/{run}"), "has finished", |run| run["outcome"].is_string()).await
    }

    /// Waits until the latest run matches, and returns it.
    pub async fn run_until(&self, wanted: impl Fn(&Value) -> bool) -> Value {
        let latest = async || {
            let (_, runs) = self.get("/v1/runs").await;
            let (_, run) = self.get(&format!("/v1/runs/{}", runs["items"][0]["id"].as_str()?)).await;
            Some(run).filter(&wanted)
        };
        self.wait("the latest run matches").until(latest).await
    }

    /// Waits until the node's heartbeat has offered its slots. That leaves no trace in the state.
    pub async fn until_available(&self) {
        let job = serde_json::json!({ "script": "true" });
        until("the node takes jobs", async || {
            (self.post("/v1/queue/plan", job.clone()).await.1["code"] == "ready").then_some(())
        })
        .await;
    }

    pub async fn post(&self, path: &str, body: Value) -> (StatusCode, Value) {
        read(self.authorized(Method::POST, path).json(&body).send().await.unwrap()).await
    }

    pub async fn put(&self, path: &str, body: Value) -> (StatusCode, Value) {
        read(self.authorized(Method::PUT, path).json(&body).send().await.unwrap()).await
    }

    pub async fn delete(&self, path: &str) -> (StatusCode, Value) {
        read(self.authorized(Method::DELETE, path).send().await.unwrap()).await
    }

    /// Does what SIGHUP does.
    pub fn reload_files(&self) {
        self.server.reload_files();
    }

    /// Lets jobs use a folder of the test. Returns the path at which the test sees what they write there.
    pub fn share(&self, folder: &std::path::Path) -> std::path::PathBuf {
        let Some(host) = &self.host else { return folder.to_owned() };
        host.copy(folder).unwrap();
        host.view_of(folder.to_str().unwrap()).unwrap()
    }

    /// Belongs to the node that runs the jobs.
    pub fn data_dir(&self) -> std::path::PathBuf {
        self.dir.path().join(if self.worker.is_some() { "worker" } else { "data" })
    }

    /// Returns the name of the node that runs the jobs.
    pub fn runner_name(&self) -> &str {
        if self.worker.is_some() { "worker" } else { "alone" }
    }

    pub fn runner_id(&self) -> domain::NodeId {
        self.store().state().find_member(&self.runner_name().parse().unwrap()).unwrap()
    }

    pub fn peer_dir(&self) -> std::path::PathBuf {
        self.dir.path().join("data")
    }

    pub async fn add_repo(&self, name: &str) {
        let url = format!("https://example.com/{name}.git");
        let body = serde_json::json!({ "clone_url": url, "webhook_secret": SECRET });
        assert_eq!(self.put(&format!("/v1/repos/{name}"), body).await.0, StatusCode::CREATED);
    }

    /// Sends a webhook as GitHub does.
    pub async fn hook(
        &self,
        repo: &str,
        body: &str,
        id: &str,
        event: &str,
        signature: Option<&str>,
    ) -> Response {
        let mut request = self
            .http
            .post(self.url(&format!("/v1/hooks/{repo}")))
            .header("content-type", "application/json")
            .header("x-github-event", event)
            .header("x-github-delivery", id)
            .body(body.to_owned());
        if let Some(signature) = signature {
            request = request.header("x-hub-signature-256", signature);
        }
        request.send().await.unwrap()
    }

    /// Sends an event of GitHub for the repository `demo`.
    pub async fn event(&self, event: &str, id: &str, body: &Value) -> (StatusCode, Value) {
        let body = body.to_string();
        read(self.hook("demo", &body, id, event, Some(&sign(SECRET, &body))).await).await
    }

    /// Sends a push of the last commit of a repository to `demo`, and waits for its run. Returns the run and the log
    /// of its first job.
    pub async fn pushed(&self, repo: &std::path::Path) -> (Value, String) {
        let head = fixtures::git(repo, &["rev-parse", "HEAD"]).unwrap();
        let push = serde_json::json!({ "ref": "refs/heads/main", "after": head.trim() });
        let (status, answer) = self.event("push", "1", &push).await;
        assert_eq!(status, StatusCode::ACCEPTED, "{answer}");
        let run = self.run_until(|run| run["outcome"].is_string()).await;
        let log = format!("/v1/attempts/{}.0/1/log", run["id"].as_str().unwrap());
        let log = self.authorized(Method::GET, &log).send().await.unwrap().text().await.unwrap();
        (run, log)
    }

    /// Waits until the delivery is expanded; returns the ids of its runs. A delivery without runs says why.
    pub async fn runs_of(&self, delivery: &Value) -> Vec<String> {
        let path = format!("/v1/deliveries/{}", delivery.as_str().unwrap());
        let is_expanded = |seen: &Value| {
            let is_over = seen["state"] == "expanded";
            assert!(is_over || seen["reason"] == "", "it waits: {seen}");
            is_over
        };
        let expanded = self.get_until(&path, "is expanded", is_expanded).await;
        expanded["runs"].as_array().unwrap().iter().map(|run| run.as_str().unwrap().to_owned()).collect()
    }

    /// Signs in as the administrator, and returns the value for the header `Cookie`.
    pub async fn session_cookie(&self) -> String {
        let (_, link) = self.post("/v1/sign-in-links", serde_json::json!({})).await;
        let http = reqwest::Client::builder().redirect(reqwest::redirect::Policy::none()).build().unwrap();
        let answer = http.get(self.url(link["path"].as_str().unwrap())).send().await.unwrap();
        answer.headers()["set-cookie"].to_str().unwrap().split(';').next().unwrap().to_owned()
    }

    /// Opens a connection without sending anything.
    pub async fn connect(&self) -> tokio::net::TcpStream {
        tokio::net::TcpStream::connect(self.server.http_addr).await.unwrap()
    }

    /// Sends bytes, then reads until the server closes the connection.
    pub async fn raw(&self, bytes: &str) -> String {
        let mut stream = tokio::net::TcpStream::connect(self.server.http_addr).await.unwrap();
        // A refused connection may be reset during a write or read; it counts as closed, too.
        let mut answer = Vec::new();
        if stream.write_all(bytes.as_bytes()).await.is_ok() {
            drop(stream.read_to_end(&mut answer).await);
        }
        String::from_utf8(answer).unwrap()
    }

    pub async fn stop(self) {
        if let Some(worker) = self.worker {
            Box::pin(worker.stop()).await;
        }
        Box::pin((*self.server).stop()).await;
    }
}

pub async fn read(response: Response) -> (StatusCode, Value) {
    let status = response.status();
    let body = response.json().await.unwrap_or(Value::Null);
    saw(format_args!("{status} {body}"));
    (status, body)
}
