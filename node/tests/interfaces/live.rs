//! A node as people start it, with plain processes as jobs, and what programs get from it: the fields of `--json`, exit codes, metrics
//! and the log's fields, all as they really come.

use std::path::PathBuf;
use std::time::Duration;

use fixtures::wait::until;
use fixtures::{MockForge, PrivateGit, git};
use serde_json::Value;
use testbed::cluster::{Cluster, Plan};
use testbed::node::Node;

use super::facts::Facts;
use super::{baseline, metrics, shape};
use crate::cli_support::{Done, troupe_with};
use crate::support::{SECRET, TROUPE, sign};

/// A job of each kind that people meet: one that waits for approval, and one that says something of the sources.
const WORKFLOW: &str = "on: [push, workflow_dispatch]\njobs:\n  a:\n    runs-on: linux\n    steps:\n      \
    - run: 'echo \"::warning file=x.c,line=1,col=2,title=t::words\"'\n  b:\n    runs-on: linux\n    environment: production\n    \
    needs: a\n    steps:\n      - run: 'true'\n";

/// The limit for the status that the forge gets.
const PATIENCE: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn commands_metrics_and_the_log_have_what_they_had() {
    let mut live = Live::start().await;
    live.jobs().await;
    live.repositories().await;
    live.people().await;
    let metrics = live.metrics().await;
    let log = live.stop().await;
    live.alone().await;
    baseline::hold("json.txt", &live.json);
    baseline::hold("exit-codes.txt", &live.exits);
    baseline::hold("streams.txt", &live.streams);
    baseline::hold("metrics.txt", &metrics);
    baseline::hold("log.txt", &log);
}

struct Live {
    cluster: Cluster,
    /// The token of the next command.
    token: String,
    json: Facts,
    exits: Facts,
    streams: Facts,
}

impl Live {
    async fn start() -> Self {
        let plan = Plan {
            slots: 4,
            node: ", cpu_millis = 8000, memory_mib = 8000".to_owned(),
            runner: ", grace_ms = 300".to_owned(),
            more: "log.format = 'json'".to_owned(),
            ..Plan::single("one", TROUPE)
        };
        let cluster = Cluster::start_with(&plan).await;
        let token = cluster.nodes[0].token.clone();
        Self { cluster, token, json: Facts::default(), exits: Facts::default(), streams: Facts::default() }
    }

    fn node(&self) -> &Node {
        &self.cluster.nodes[0]
    }

    fn path(&self, name: &str) -> PathBuf {
        self.cluster.dir.path().join(name)
    }

    fn url(&self) -> String {
        self.node().url()
    }

    /// Runs a command with `--json` and keeps what programs see of it; `name` says in the baselines what was done.
    async fn run(&mut self, name: &str, args: &[&str]) -> Done {
        self.run_with(name, &[&["--json"], args].concat(), "").await
    }

    /// The same with something on its standard input, and without that option.
    async fn run_with(&mut self, name: &str, args: &[&str], input: &str) -> Done {
        let done = troupe_with(&[&self.url()], &self.token, args, input.as_bytes()).await;
        self.exits.offer(format!("{name}: {}", done.code));
        let all = serde_json::Deserializer::from_slice(&done.stdout).into_iter::<Value>();
        // Of what is followed, how much comes before the end is by chance.
        if let Some(last) = all.map_while(Result::ok).last() {
            shape::of(&format!("{name} "), &last, &mut self.json);
        }
        done
    }

    /// Waits until a job of a run is so.
    async fn job_is(&self, run: &str, index: usize, so: impl Fn(&Value) -> bool) {
        let path = format!("/v1/runs/{run}");
        until("a job has changed", async || {
            so(&self.node().try_get(&path).await?["jobs"][index]).then_some(())
        })
        .await;
    }

    /// Runs one that makes a run; its id.
    async fn made(&mut self, name: &str, args: &[&str]) -> String {
        let done = self.run(name, args).await;
        assert_eq!(done.code, 0, "{name}: {}", done.stderr);
        done.json()["id"].as_str().unwrap().to_owned()
    }

    async fn jobs(&mut self) {
        let keep = "echo out; echo kept >kept";
        let good = self.made("submit", &["submit", keep, "--artifact", "kept"]).await;
        self.run("run watch of one that succeeds", &["run", "watch", &good]).await;
        self.run("submit --follow of a job that succeeds", &["submit", "--follow", "echo out"]).await;
        self.run("submit --follow of a job that fails", &["submit", "--follow", "echo out; exit 9"]).await;
        self.run("run show --steps", &["run", "show", "--steps", &good]).await;
        self.run("runs", &["runs"]).await;
        self.run("jobs", &["jobs"]).await;
        self.run("logs", &["logs", &good]).await;
        self.run("artifacts", &["artifacts", &good]).await;
        let to = self.path("kept").display().to_string();
        self.run("artifacts --download", &["artifacts", &good, "--download", &to]).await;
        self.run("artifacts --download of what is there", &["artifacts", &good, "--download", &to]).await;
        self.run("run rerun", &["run", "rerun", &good]).await;
        self.streams(&good).await;

        let long = self.made("submit", &["submit", "sleep 600"]).await;
        self.job_is(&long, 0, |job| job["state"] == "running").await;
        self.run("run show of one that is open", &["run", "show", &long]).await;
        self.run("run pause", &["run", "pause", &long]).await;
        self.job_is(&long, 0, |job| job["paused_at"].is_u64()).await;
        self.run("run resume", &["run", "resume", &long]).await;
        self.job_is(&long, 0, |job| job["paused_at"].is_null()).await;
        self.run("run cancel", &["run", "cancel", &long]).await;
        self.run("run watch of one that is cancelled", &["run", "watch", &long]).await;
        self.run("run show of one that is cancelled", &["run", "show", &long]).await;
        self.run("logs --follow of a job that is cancelled", &["logs", "--follow", &long]).await;
        self.run("run cancel of one that has ended", &["run", "cancel", &long]).await;
    }

    /// The events of the streams of a run that has ended, and what each has.
    async fn streams(&mut self, run: &str) {
        for (name, path) in [
            ("GET /v1/runs/{run}/events", format!("/v1/runs/{run}/events")),
            ("GET /v1/attempts/{job}/{number}/log", format!("/v1/attempts/{run}.0/1/log?follow=true")),
        ] {
            let request = reqwest::Client::new().get(self.url() + &path).bearer_auth(&self.token);
            let text = request.send().await.unwrap().text().await.unwrap();
            for event in text.split("\n\n").filter(|event| event.contains("event:")) {
                let fields = || event.lines().filter_map(|line| line.split_once(':'));
                let (_, kind) = fields().find(|(field, _)| *field == "event").unwrap();
                fields().for_each(|(field, _)| self.streams.offer(format!("{name} {kind} has {field}")));
            }
        }
    }

    async fn repositories(&mut self) {
        let server = PrivateGit::start(WORKFLOW, "", "").unwrap();
        let forge = MockForge::with_token("github", "status").unwrap();
        std::fs::write(self.path("status"), "status").unwrap();
        let api = forge.api_url();
        let token = self.path("status").display().to_string();
        let statuses = ["--status-forge", "github", "--status-api", &api, "--status-token-file", &token];
        let url = server.url();
        let add = ["repo", "add", "team/demo", &url, "--secret", SECRET];
        self.run("repo add", &[&add[..], &statuses[..]].concat()).await;
        self.run("repo list", &["repo", "list"]).await;
        self.run("environment set", &["environment", "set", "team/demo", "production", "--approval"]).await;
        self.run("environment list", &["environment", "list", "team/demo"]).await;
        self.run_with("secret set", &["--json", "secret", "set", "team/demo", "A"], "a").await;
        self.run("secret list", &["secret", "list", "team/demo"]).await;
        self.run("secret remove", &["secret", "remove", "team/demo", "A"]).await;
        self.run("variable set", &["variable", "set", "team/demo", "A", "a"]).await;
        self.run("variable list", &["variable", "list", "team/demo"]).await;
        self.run("variable remove", &["variable", "remove", "team/demo", "A"]).await;
        self.run("cache list", &["cache", "list", "team/demo"]).await;
        self.run("cache remove", &["cache", "remove", "team/demo"]).await;

        let push = self.push(git(&server.repo(), &["rev-parse", "HEAD"]).unwrap().trim()).await;
        let dispatch = self.run("dispatch", &["dispatch", "team/demo", "ci.yml"]).await;
        self.run("event", &["event", "team/demo", "x"]).await;
        for delivery in [push, dispatch.json()["delivery"].as_str().unwrap().to_owned()] {
            let path = format!("/v1/deliveries/{delivery}");
            let run = async || Some(self.node().try_get(&path).await?["runs"][0].as_str()?.to_owned());
            let run = until("the delivery has a run", run).await;
            self.run("delivery", &["delivery", &delivery]).await;
            let job = format!("{run}.1");
            self.job_is(&run, 1, |job| job["state"] == "held").await;
            self.run("job approve", &["job", "approve", &job]).await;
            self.run("run watch of a workflow", &["run", "watch", &run]).await;
            self.run("run show of a workflow", &["run", "show", &run]).await;
        }
        forge.wait(PATIENCE, |told, _| told.iter().any(|one| one.state == "success")).unwrap();
        self.run("environment remove", &["environment", "remove", "team/demo", "production"]).await;
        self.run("repo remove", &["repo", "remove", "team/demo"]).await;
        self.run("repo remove of what is not there", &["repo", "remove", "team/demo"]).await;
    }

    /// Webhooks of each outcome; the delivery of the one that is accepted.
    async fn push(&self, commit: &str) -> String {
        let body = format!(
            r#"{{"ref":"refs/heads/main","before":"{}","after":"{commit}","repository":{{"full_name":"team/demo"}}}}"#,
            "0".repeat(40)
        );
        let http = reqwest::Client::new();
        let send = async |event: &str, secret: &str| {
            let request = http.post(format!("{}/v1/hooks/team/demo", self.url()));
            let request = request.header("x-github-event", event).header("x-github-delivery", event);
            let request = request.header("x-hub-signature-256", sign(secret, &body)).body(body.clone());
            request.send().await.unwrap().json::<Value>().await.unwrap()
        };
        send("ping", SECRET).await;
        send("push", "another secret").await;
        let accepted = send("push", SECRET).await;
        assert_eq!(send("push", SECRET).await["duplicate"], true);
        accepted["delivery"].as_str().unwrap().to_owned()
    }

    async fn people(&mut self) {
        let made = self.run("token create", &["token", "create", "ci"]).await.json();
        self.run("token list", &["token", "list"]).await;
        let admin = std::mem::replace(&mut self.token, made["token"].as_str().unwrap().to_owned());
        self.run("submit without the right to", &["submit", "true"]).await;
        self.token = "unknown".to_owned();
        self.run("runs with a token that nobody knows", &["runs"]).await;
        self.token = String::new();
        self.run("runs without a token", &["runs"]).await;
        self.token = admin;
        self.run("token revoke", &["token", "revoke", made["id"].as_str().unwrap()]).await;
        self.run("status", &["status"]).await;
        self.run("nodes", &["nodes"]).await;
        self.run("cluster members", &["cluster", "members"]).await;
        self.run("cluster transfer-leader", &["cluster", "transfer-leader", "one"]).await;
        self.run("cluster remove of the only member", &["cluster", "remove", "one"]).await;
        self.run("drain", &["drain", "one", "--wait"]).await;
        self.run("drain --off", &["drain", "one", "--off"]).await;
        self.run("drain of what is not there", &["drain", "two"]).await;
        let run = "01J9ZC3V5W6X7Y8Z9A0B1C2D3E";
        self.run("run show of what is not there", &["run", "show", run]).await;
        self.run("wrong usage", &["runs", "--limit", "none"]).await;
        self.run("submit of a file that is not there", &["submit", "--file", "/no/such/file"]).await;
    }

    /// What was counted, once all that happened is.
    async fn metrics(&self) -> Facts {
        let url = format!("http://{}/metrics", self.node().metrics());
        until("the last thing is counted", async || {
            let text = reqwest::get(&url).await.unwrap().text().await.unwrap();
            text.contains("troupe_outbox_sent_total{").then(|| metrics::facts(&text))
        })
        .await
    }

    /// The log of its life.
    async fn stop(&mut self) -> Facts {
        self.node().signal(rustix::process::Signal::TERM);
        let code = self.cluster.nodes[0].ended().await;
        self.exits.offer(format!("node after SIGTERM: {code}"));
        let mut facts = Facts::default();
        for line in self.node().log().lines() {
            let line: Value = serde_json::from_str(line).unwrap();
            let fields = &line["fields"];
            if fields["path"].as_str().is_some_and(|path| path.ends_with("data/admin-token")) {
                shape::of("where the admin token is ", &line, &mut facts);
            }
            if fields["http_addr"] == format!("{}:7070", self.node().address) {
                shape::of("the node runs ", &line, &mut facts);
            }
        }
        facts
    }

    /// Commands that need no node, or none that runs.
    async fn alone(&mut self) {
        let config = self.node().config_file().display().to_string();
        self.run("runs where no node is", &["runs"]).await;
        self.run("cluster recover", &["cluster", "recover", "--config", &config]).await;
        self.run("cluster recover --yes", &["cluster", "recover", "--yes", "--config", &config]).await;
        self.run("config print", &["config", "print"]).await;
        self.run("config print of a file that is not there", &["config", "print", "--config", "/no"]).await;
        let pki = self.path("pki").display().to_string();
        let ci = self.path("ci.yml");
        std::fs::create_dir(&pki).unwrap();
        self.run("ca init", &["ca", "init", "--dir", &pki]).await;
        self.run("ca init where one is", &["ca", "init", "--dir", &pki]).await;
        self.run("ca issue", &["ca", "issue", "two", "--ca", &pki, "--out", &pki]).await;
        std::fs::write(&ci, WORKFLOW).unwrap();
        let ci = ci.display().to_string();
        self.run("workflow lint", &["workflow", "lint", &ci]).await;
        self.run("workflow plan", &["workflow", "plan", &ci]).await;
        let schedule = "{\"event\": \"schedule\"}";
        let plan = ["--json", "workflow", "plan", &ci, "--event", "-"];
        self.run_with("workflow plan without a run", &plan, schedule).await;
        let [lint, plan] = ["lint", "plan"].map(|what| ["--json", "workflow", what, "-"]);
        self.run_with("workflow lint of what is wrong", &lint, "on: push").await;
        self.run_with("workflow plan of what is wrong", &plan, "on: push").await;
        let sarif = ["workflow", "lint", "-", "--format", "sarif"];
        self.run_with("workflow lint --format sarif", &sarif, "on: push").await;
    }
}
