//! One node: its configuration, its process, and a client of its API.

use std::ffi::OsString;
use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use fixtures::wait::{saw, until};
use reqwest::{Method, RequestBuilder, StatusCode};
use rustix::process::{Pid, Signal};
use serde_json::Value;

use crate::containers::allows_network_guard;
use crate::plan::CONFIG_FILE;
use crate::shim::Shim;
use crate::{binary, now_nanos};

/// The result of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Said {
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl Said {
    /// Returns the output of a command that must succeed.
    #[must_use]
    pub fn expect_success(self) -> String {
        assert_eq!(self.code, 0, "{}", self.err);
        self.out
    }
}

pub struct Node {
    /// In a numbered cluster `node-N`, which is also one of its labels.
    pub name: String,
    pub dir: PathBuf,
    pub address: Ipv4Addr,
    /// An API token of the cluster.
    pub token: String,
    /// The node's binary. None for the binary of this build.
    pub binary: Option<PathBuf>,
    /// More environment variables for its process.
    pub environment: Vec<(&'static str, OsString)>,
    /// The library preloaded into its process, if `Plan::shim` is set.
    pub shim: Option<Shim>,
    /// An existing file that takes its stderr. None for its log file.
    pub stderr: Option<PathBuf>,
    http: reqwest::Client,
    process: Option<Child>,
}

impl Node {
    /// Creates a node without starting it. `dir` has its configuration.
    #[must_use]
    pub fn new(name: &str, dir: PathBuf, address: Ipv4Addr) -> Self {
        // A pooled connection might lead to a process that was killed.
        let http = reqwest::Client::builder().pool_max_idle_per_host(0).build().unwrap();
        Self {
            name: name.to_owned(),
            dir,
            address,
            token: String::new(),
            binary: None,
            environment: Vec::new(),
            shim: None,
            stderr: None,
            http,
            process: None,
        }
    }

    /// Starts the process. It appends to the existing log.
    pub fn start(&mut self) {
        self.start_with(None);
    }

    /// Starts the process, which first joins a cluster with this token.
    pub fn join(&mut self, token: &str) {
        self.start_with(Some(token));
    }

    fn start_with(&mut self, token: Option<&str>) {
        assert!(self.process.is_none(), "{} is already running", self.name);
        let log = File::options().create(true).append(true).open(self.log_file()).unwrap();
        let stderr = File::options().append(true).open(self.stderr.clone().unwrap_or(self.log_file()));
        let program = self.binary.clone().unwrap_or_else(binary::troupe);
        let is_fake =
            fs::read_to_string(self.config_file()).is_ok_and(|text| text.contains("executor = 'fake'"));
        let guard = (!is_fake).then(|| ("TROUPE_RUNNER__NETWORK_GUARD", allows_network_guard().to_string()));
        let process = Command::new(program)
            .arg("node")
            .arg("--config")
            .arg(self.config_file())
            .envs(token.map(|token| ("TROUPE_JOIN", token)))
            .envs(guard)
            // Tests print the end of the log, which a backtrace would fill.
            .env("RUST_BACKTRACE", "0")
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .envs(self.shim.iter().flat_map(Shim::environment))
            .stdin(Stdio::null())
            .stdout(log)
            .stderr(stderr.unwrap())
            .spawn()
            .unwrap();
        self.process = Some(process);
    }

    /// Kills the process without warning, as a power failure does.
    pub fn kill(&mut self) {
        let mut process = self.process.take().expect("runs");
        process.kill().unwrap();
        process.wait().unwrap();
    }

    /// Stops the process with SIGTERM, and waits until it has exited with status 0.
    pub fn stop(&mut self) {
        self.signal(Signal::TERM);
        let mut process = self.process.take().expect("runs");
        let status = process.wait().unwrap();
        assert!(status.success(), "{} exited with {status} after SIGTERM:\n{}", self.name, self.log_tail());
    }

    /// Returns the exit status if the process has exited. It then counts as not running.
    pub fn has_ended(&mut self) -> Option<ExitStatus> {
        let status = self.process.as_mut()?.try_wait().unwrap()?;
        self.process = None;
        Some(status)
    }

    /// Waits until the process exits by itself, and returns its exit code.
    pub async fn ended(&mut self) -> i32 {
        let mut process = self.process.take().expect("runs");
        let status = until(format!("{} ends", self.name), async || process.try_wait().unwrap()).await;
        status.code().expect("not killed")
    }

    /// Runs a `troupe` command against this node.
    #[must_use]
    pub fn cli(&self, args: &[&str]) -> Said {
        let output = Command::new(self.binary.clone().unwrap_or_else(binary::troupe))
            .args(args)
            .env("TROUPE_ADDR", self.url())
            .env("TROUPE_TOKEN", &self.token)
            .output()
            .unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        let code = output.status.code().expect("not killed");
        let said = Said { code, out: text(&output.stdout), err: text(&output.stderr) };
        saw(format_args!("troupe {args:?} at {}: {said:?}", self.name));
        said
    }

    pub fn signal(&self, signal: Signal) {
        let pid = Pid::from_child(self.process.as_ref().expect("runs"));
        rustix::process::kill_process(pid, signal).unwrap();
    }

    /// Returns the process id, or `None` if it is not running.
    #[must_use]
    pub fn process(&self) -> Option<u32> {
        self.process.as_ref().map(Child::id)
    }

    /// Whether the test has started the process and not ended it.
    #[must_use]
    pub fn runs(&self) -> bool {
        self.process.is_some()
    }

    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}:7070", self.address)
    }

    /// Returns the address of its metrics, as Prometheus writes a target.
    #[must_use]
    pub fn metrics(&self) -> String {
        format!("{}:7072", self.address)
    }

    /// Returns its id, or `None` before it has one.
    #[must_use]
    pub fn id(&self) -> Option<String> {
        Some(fs::read_to_string(self.dir.join("data/node-id")).ok()?.trim().to_owned())
    }

    /// Creates a request with the cluster's token.
    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.http.request(method, self.url() + path).bearer_auth(&self.token)
    }

    /// Sends a GET request. Returns `None` unless the status is 200.
    pub async fn try_get(&self, path: &str) -> Option<Value> {
        let failed = |error: reqwest::Error| saw(format_args!("GET {path} at {}: {error:?}", self.name));
        let answer = self.request(Method::GET, path).send().await.map_err(failed).ok()?;
        let status = answer.status();
        let body = answer.text().await.map_err(failed).ok()?;
        saw(format_args!("GET {path} at {}: {status} {body}", self.name));
        if status == StatusCode::OK { serde_json::from_str(&body).ok() } else { None }
    }

    /// Sends GET requests until the status is 200.
    pub async fn get(&self, path: &str) -> Value {
        until(format!("{} answers {path}", self.name), async || self.try_get(path).await).await
    }

    /// Returns the bytes of a path. The status must be 200.
    pub async fn bytes(&self, path: &str) -> Vec<u8> {
        let answer = self.request(Method::GET, path).send().await.unwrap();
        assert_eq!(answer.status(), StatusCode::OK, "{path} at {}: {:?}", self.name, answer.text().await);
        answer.bytes().await.unwrap().to_vec()
    }

    /// Returns the output of an attempt, named `RUN.JOB/NUMBER`.
    pub async fn log_of(&self, attempt: &str) -> String {
        String::from_utf8(self.bytes(&format!("/v1/attempts/{attempt}/log")).await).unwrap()
    }

    /// Submits a job, repeatedly while there is no leader, and returns its run.
    pub async fn submit(&self, job: &Value) -> String {
        let key = now_nanos().to_string();
        until("a submit is accepted", async || {
            let request = self.request(Method::POST, "/v1/runs").header("idempotency-key", &key);
            let made: Value = request.json(job).send().await.ok()?.json().await.ok()?;
            Some(made["id"].as_str()?.to_owned())
        })
        .await
    }

    /// Returns the current value of a metric without labels. None if the node does not answer or has no such
    /// metric.
    pub async fn metric(&self, name: &str) -> Option<f64> {
        let answer = self.http.get(format!("http://{}/metrics", self.metrics())).send().await.ok()?;
        let text = answer.text().await.ok()?;
        let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok());
        saw(format_args!("{name} at {}: {value:?}", self.name));
        value
    }

    /// Waits until its log has these words.
    pub async fn logs(&self, words: &str) {
        until(format!("{} logs {words:?}", self.name), async || {
            fs::read_to_string(self.log_file()).ok()?.contains(words).then_some(())
        })
        .await;
    }

    /// Waits until `troupe health` has these words, and returns all that it says.
    pub async fn health_with(&self, words: &str) -> Said {
        until(format!("`troupe health` at {} says {words:?}", self.name), async || {
            Some(self.cli(&["health"])).filter(|said| said.out.contains(words))
        })
        .await
    }

    /// Returns a new token with this right.
    pub async fn new_token(&self, right: &str) -> String {
        let body = serde_json::json!({ "name": now_nanos().to_string(), "right": right });
        until("the cluster gives a token", async || {
            let answer = self.request(Method::POST, "/v1/tokens").json(&body).send().await.ok()?;
            Some(answer.json::<Value>().await.ok()?["token"].as_str()?.to_owned())
        })
        .await
    }

    #[must_use]
    pub fn log(&self) -> String {
        fs::read_to_string(self.log_file()).unwrap_or_default()
    }

    /// Returns the last 60 lines of its log.
    #[must_use]
    pub fn log_tail(&self) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(60)..].join("\n")
    }

    #[must_use]
    pub fn config_file(&self) -> PathBuf {
        self.dir.join(CONFIG_FILE)
    }

    #[must_use]
    pub fn log_file(&self) -> PathBuf {
        self.dir.join("node.log")
    }

    #[must_use]
    pub fn data(&self) -> PathBuf {
        Path::new(&self.dir).join("data")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}
