//! Fills a cluster with one of everything that can be stored.

mod evidence;
mod history;
mod routines;
mod rules;
mod switches;
mod teams;

use std::fs;
use std::path::PathBuf;

use fixtures::PrivateGit;
use futures::{StreamExt, stream};
use reqwest::Method;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::project::{Project, TOKEN};
use super::{BACKUP, plan};
use crate::addresses::Network;
use crate::client::Client;
use crate::cluster::Cluster;
use crate::push::{SECRET, Webhook, run_of};
use crate::{now_millis, until};

/// The number of log entries after which a node writes a snapshot.
const SNAPSHOT_AFTER: usize = 20_000;
/// More log entries than one round writes.
const ENTRIES_OF_A_ROUND: usize = 1500;
/// An address where nothing listens.
const NOWHERE: &str = "http://127.1.35.200:9/api/v4";
const ACTION: &str = "tools/hello";
const PEERS: usize = 3;
const WORKER: usize = PEERS;
const PEER_SETTINGS: [(&str, &str); 4] = [
    ("TROUPE_NODE__SLOTS", "64"),
    ("TROUPE_NODE__POOL", "golden"),
    ("TROUPE_NODE__ATTRIBUTES", "{ssd=true,rack=7}"),
    ("TROUPE_NODE__DEVICES", "{null={paths=[\"/dev/null\"]}}"),
];

/// A filled cluster whose nodes have stopped.
pub struct Filled {
    pub dir: tempfile::TempDir,
    /// When the nodes stopped, in milliseconds since 1970.
    pub at: u64,
    /// An admin token.
    pub token: String,
    /// Deliveries that have no run, so that the list of runs does not lead to them.
    pub deliveries: Vec<String>,
}

struct Fill {
    cluster: Cluster,
    project: Project,
    /// The repository of an action, on the server that the peers take actions from.
    action: PrivateGit,
    deliveries: Vec<String>,
}

/// Fills a cluster of three peers and a worker, and stops them. Everything is stored twice: in the snapshots, and in the
/// log after them.
pub async fn fill() -> Filled {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::create_stopped(&plan(1), dir, Network::KEPT).await;
    let action = PrivateGit::named(ACTION, "", "", "").unwrap();
    for node in &mut cluster.nodes[..PEERS] {
        node.environment
            .push(("TROUPE_ACTIONS__SOURCE", action.url().replace(&format!("/{ACTION}"), "").into()));
        node.environment.extend(PEER_SETTINGS.map(|(name, value)| (name, value.into())));
        node.start();
    }
    let token = until("a node has written the first token", async || cluster.first_token()).await;
    cluster.set_token(&token);
    // Without the label `linux`, the worker gets only the jobs that name it.
    cluster.nodes[WORKER].environment.push(("TROUPE_NODE__LABELS", "[node-4]".into()));
    cluster.join_worker(WORKER).await;
    cluster.settled().await;
    cluster.agreed().await;
    let mut fill = Fill { cluster, project: Project::new(), action, deliveries: Vec::new() };
    fill.replace_a_member().await;
    fill.replace_the_worker().await;
    fill.change(Method::POST, "/v1/nodes/node-3/drain", &json!({ "drain": true })).await;
    // A development build checks the whole state after each entry, which is quick only while the state is small.
    fill.pad_log(SNAPSHOT_AFTER - ENTRIES_OF_A_ROUND).await;
    for round in 1..=2 {
        say(&format!("round {round}"));
        fill.settings(round).await;
        fill.queue_and_people(round).await;
        fill.teams(round).await;
        fill.switches(round).await;
        fill.history(round).await;
        fill.rules(round).await;
        fill.routines(round).await;
        fill.what_ends(round).await;
        fill.evidence(round).await;
        fill.what_is_lost().await;
        fill.what_stands(round).await;
        if round == 1 {
            fill.snapshots().await;
        }
    }
    fill.end(token).await
}

fn say(what: &str) {
    eprintln!("golden: {what}");
}

impl Fill {
    async fn change(&self, method: Method, path: &str, body: &Value) -> Value {
        let answer = self.cluster.nodes[0].request(method, path).json(body).send().await.unwrap();
        let status = answer.status();
        let text = answer.text().await.unwrap();
        assert!(status.is_success(), "{path}: {status} {text}");
        serde_json::from_str(&text).unwrap_or_default()
    }

    async fn submit(&self, body: &Value) -> String {
        text(&self.change(Method::POST, "/v1/runs", body).await["id"])
    }

    async fn dispatch(&self, workflow: &str) -> String {
        self.dispatch_in("demo", workflow).await
    }

    async fn dispatch_in(&self, repo: &str, workflow: &str) -> String {
        let body = json!({ "workflow": format!("{workflow}.yml"), "git_ref": "main" });
        let made = self.change(Method::POST, &format!("/v1/repos/{repo}/dispatch"), &body).await;
        run_of(&self.cluster.nodes[0], &text(&made["delivery"])).await
    }

    /// Waits until a job of the run is in this state.
    async fn has(&self, run: &str, state: &str) {
        until(format!("run {run} has a job that is {state}"), async || {
            let seen = self.cluster.nodes[0].try_get(&format!("/v1/runs/{run}")).await?;
            seen["jobs"].as_array()?.iter().any(|job| job["state"] == state).then_some(())
        })
        .await;
    }

    async fn ended(&self, run: &str, outcome: &str) {
        let seen = self.cluster.finished(0, run).await;
        assert_eq!(seen["outcome"], outcome, "{seen:#}");
    }

    /// Removes the third node. Another one with the same name joins with a token.
    async fn replace_a_member(&mut self) {
        say("replacing a member");
        self.cluster.nodes[2].kill();
        let old = self.cluster.nodes[2].id().unwrap();
        let path = format!("/v1/cluster/members/{old}");
        until("the member can be removed", async || {
            let answer = self.cluster.nodes[0].request(Method::DELETE, &path).send().await.ok()?;
            answer.status().is_success().then_some(())
        })
        .await;
        fs::remove_dir_all(self.cluster.nodes[2].data()).unwrap();
        fs::remove_dir_all(self.cluster.nodes[2].dir.join("pki")).unwrap();
        let token =
            self.cluster.nodes[0].cli(&["token", "create", "node-3", "--right", "join"]).expect_success();
        self.cluster.nodes[2].join(&token);
        until("the new member votes", async || {
            let members = self.cluster.nodes[0].try_get("/v1/cluster/members").await?;
            let id = self.cluster.nodes[2].id()?;
            members["items"]
                .as_array()?
                .iter()
                .any(|one| one["id"] == id && one["role"] == "voter")
                .then_some(())
        })
        .await;
        self.cluster.settled().await;
    }

    /// Removes the worker. Another one with the same name joins a pool with a reusable token.
    async fn replace_the_worker(&mut self) {
        self.cluster.destroy(WORKER);
        drop(self.cluster.nodes[0].cli(&["cluster", "remove", "node-4"]).expect_success());
        let body = json!({ "name": "rented", "right": "worker", "pool": "rented", "reusable": true });
        let token = text(&self.change(Method::POST, "/v1/tokens", &body).await["token"]);
        self.cluster.nodes[WORKER].join(&token);
        self.cluster.settled().await;
    }

    async fn settings(&self, round: u32) {
        let put = async |path: &str, body: Value| self.change(Method::PUT, path, &body).await;
        let statuses = json!({ "forge": "gitlab", "api_url": NOWHERE, "token": "t0ken-of-statuses" });
        let demo = json!({ "clone_url": self.project.git.url(), "webhook_secret": SECRET, "token": TOKEN, "statuses": statuses,
            "job_statuses": true });
        put("/v1/repos/demo", demo).await;
        let url = "https://git.example.com/team/private.git";
        let private = json!({ "clone_url": url, "webhook_secret": SECRET, "token": "t0ken", "labels": ["linux"],
                "docker": true, "shares_actions": true, "public_badges": true, "reuse_setup": true,
                "protected_refs": ["release/*"], "submodules": ["https://git.example.com/team/*"],
                "shares_actions_with": ["demo"], "forge_id": 7, "forge_owner_id": 8 });
        put(&format!("/v1/repos/private-{round}"), private).await;
        let key = "-----BEGIN OPENSSH PRIVATE KEY-----\nbm90IG9uZQ==\n-----END OPENSSH PRIVATE KEY-----\n";
        let keyed = json!({ "clone_url": "ssh://git@git.example.com/team/keyed.git", "webhook_secret": SECRET,
            "ssh_key": key, "approve_forks": false, "rootless_docker": "all", "shells": false, "trials": false });
        put(&format!("/v1/repos/keyed-{round}"), keyed).await;
        put("/v1/repos/demo/secrets/PASSWORD", json!({ "value": "open sesame" })).await;
        put(&format!("/v1/repos/demo/secrets/OTHER_{round}"), json!({ "value": "another" })).await;
        put("/v1/repos/demo/variables/WORD", json!({ "value": "hello" })).await;
        put("/v1/repos/demo/environments/Production", json!({ "approval": true })).await;
        put(&format!("/v1/repos/demo/environments/place-{round}"), json!({ "approval": false })).await;
        for right in ["read", "dispatch", "submit", "admin", "join"] {
            let ends = (right != "admin").then_some(3600);
            let body =
                json!({ "name": format!("{right} {round}"), "right": right, "expires_in_seconds": ends });
            self.change(Method::POST, "/v1/tokens", &body).await;
        }
        let node = &self.cluster.nodes[0];
        let config = format!("--config={}", node.config_file().display());
        let name = format!("local {round}");
        drop(node.cli(&["token", "create", &name, "--right", "admin", "--local", &config]).expect_success());
    }

    async fn queue_and_people(&self, round: u32) {
        let put = async |path: &str, body: Value| self.change(Method::PUT, path, &body).await;
        put("/v1/repos/demo/secrets/DEPLOY?environment=Production", json!({ "value": "to deploy" })).await;
        let strict = json!({ "approval": true, "prevent_self_review": true });
        put(&format!("/v1/repos/demo/environments/strict-{round}"), strict).await;
        let policy = json!({ "aging_seconds": 60 + round, "cluster": { "starts_per_minute": 1000 },
            "repos": { "demo": { "weight": 2 } }, "groups": { "others": { "repos": ["private-*"], "open_jobs": 9 } },
            "labels": { "linux": { "jobs_at_once": 500 }, "large": { "cpu_millis": 2000, "image": "large:1" } },
            "pools": { "golden": { "strategy": "spread" }, "rented": { "repos": ["demo"] } },
            "runs_on": { "mapped": { "labels": ["linux"], "cpu_millis": 100 } },
            "missing_labels": { "skip": ["windows-*"], "fail": ["macos-*"] } });
        put("/v1/queue/policy", policy).await;
        let pool = json!({ "labels": ["elastic"], "max": 2, "attributes": { "arch": "arm64" }, "taints": ["spot"],
            "devices": { "gpu": 1 }, "single_job": true, "provider": "cloud", "trust": "branch" });
        put(&format!("/v1/pools/elastic-{round}"), pool).await;
        let chat =
            json!({ "url": NOWHERE, "repos": ["demo"], "format": "slack", "on": ["failure", "approval"] });
        put(&format!("/v1/notifications/chat-{round}"), chat).await;
        put(&format!("/v1/notifications/hook-{round}"), json!({ "url": NOWHERE, "repos": ["demo"] })).await;
        self.change(Method::POST, "/v1/sign-in-links", &json!({})).await;
        let particular = json!({ "script": "true", "name": "particular", "require": "ssd", "prefer": ["rack == 7"],
            "tolerate": ["gpu"], "disk_mib": 1, "devices": { "null": 1 }, "preemptible": true });
        self.ended(&self.submit(&particular).await, "succeeded").await;
    }

    async fn what_ends(&mut self, round: u32) {
        say("creating runs that finish");
        let node = &self.cluster.nodes[1];
        let commit = self.project.git.commit("ROUND", &format!("{round}\n")).unwrap();
        let delivery = Webhook::push(&commit, &format!("push-{round}")).accepted(node).await;
        let pushed = run_of(node, &delivery).await;
        self.ended(&pushed, "succeeded").await;
        let path = format!("/v1/runs/{pushed}/rerun?job={pushed}.1");
        self.ended(&text(&self.change(Method::POST, &path, &json!({})).await["id"]), "succeeded").await;
        for (script, outcome) in [("true", "succeeded"), ("exit 3", "failed"), ("sleep 600", "timed_out")] {
            let key = format!("{outcome}-{round}");
            let body = json!({ "script": script, "name": outcome, "timeout_seconds": 2, "cpu_millis": 100 });
            let request =
                self.cluster.nodes[0].request(Method::POST, "/v1/runs").header("idempotency-key", key);
            let made: Value = request.json(&body).send().await.unwrap().json().await.unwrap();
            self.ended(&text(&made["id"]), outcome).await;
        }
        let run = self.submit(&json!({ "script": "true", "labels": ["later"], "name": "cancelled" })).await;
        self.change(Method::POST, &format!("/v1/runs/{run}/cancel"), &json!({})).await;
        self.ended(&run, "cancelled").await;
        let again = self.change(Method::POST, &format!("/v1/runs/{run}/rerun"), &json!({})).await;
        self.has(&text(&again["id"]), "queued").await;
        let run = self.dispatch("deploy").await;
        self.has(&run, "held").await;
        self.change(Method::POST, &format!("/v1/jobs/{run}.0/approve?comment=tested"), &json!({})).await;
        self.ended(&run, "succeeded").await;
        let run = self.pull_request(round * 2).await;
        self.change(Method::POST, &format!("/v1/runs/{run}/approve"), &json!({})).await;
        self.ended(&run, "succeeded").await;
    }

    /// Kills a node and all processes of its jobs, as if its machine lost power.
    fn kill(&mut self, number: usize) {
        let node = &mut self.cluster.nodes[number];
        node.kill();
        for process in fs::read_dir("/proc").unwrap().filter_map(Result::ok) {
            let below = fs::read_link(process.path().join("cwd")).is_ok_and(|dir| dir.starts_with(&node.dir));
            let id = process.file_name().to_str().and_then(|id| Pid::from_raw(id.parse().ok()?));
            if let Some(id) = id.filter(|_| below) {
                // The process may have exited already.
                let _ = kill_process(id, Signal::KILL);
            }
        }
    }

    async fn pull_request(&self, number: u32) -> String {
        let (commit, main) = self.project.fork(number);
        let webhook = Webhook::pull_request(number, (&commit, "topic"), &main, &format!("request-{number}"));
        let delivery = webhook.accepted(&self.cluster.nodes[0]).await;
        run_of(&self.cluster.nodes[0], &delivery).await
    }

    /// Creates attempts that are lost because their node dies.
    async fn what_is_lost(&mut self) {
        say("creating jobs whose node dies");
        let run = self.dispatch("lost").await;
        // A job counts as running before its process exists, and would then survive.
        let client = Client::of(&self.cluster.nodes[0]);
        for job in 0..2 {
            until("the job has output", async || {
                client.bytes(&format!("/v1/attempts/{run}.{job}/1/log")).await.filter(|log| !log.is_empty())
            })
            .await;
        }
        self.kill(1);
        self.cluster.nodes[1].start();
        self.ended(&run, "lost").await;
    }

    async fn what_stands(&mut self, round: u32) {
        say("creating runs that stay unfinished");
        self.submit(
            &json!({ "script": "echo queued", "labels": ["later"], "name": "queued", "priority": round }),
        )
        .await;
        let paused =
            self.submit(&json!({ "script": "echo paused", "labels": ["later"], "name": "paused" })).await;
        self.change(Method::POST, &format!("/v1/runs/{paused}/pause"), &json!({})).await;
        self.has(&paused, "held").await;
        let still = self.dispatch("long").await;
        self.has(&still, "running").await;
        self.change(Method::POST, &format!("/v1/runs/{still}/pause"), &json!({})).await;
        until("its attempt is paused", async || {
            let seen = self.cluster.nodes[0].try_get(&format!("/v1/jobs/{still}.0")).await?;
            seen["paused_at"].is_u64().then_some(())
        })
        .await;
        let run = self.dispatch("long").await;
        self.has(&run, "running").await;
        for workflow in ["deploy", "retry", "many"] {
            let run = self.dispatch(workflow).await;
            self.has(&run, "held").await;
        }
        self.dispatch("alone").await;
        self.pull_request(round * 2 + 1).await;
        self.waiting_delivery(round).await;
    }

    /// Creates a delivery that waits because its git server cannot be reached.
    async fn waiting_delivery(&mut self, round: u32) {
        let away = json!({ "clone_url": "git://127.1.35.200:9/demo", "webhook_secret": SECRET });
        self.change(Method::PUT, "/v1/repos/away", &away).await;
        let body = json!({ "event_type": format!("event-{round}"), "client_payload": { "round": round } });
        let made = self.change(Method::POST, "/v1/repos/away/events", &body).await;
        let delivery = text(&made["delivery"]);
        until("the delivery waits with a reason", async || {
            let seen = self.cluster.nodes[0].try_get(&format!("/v1/deliveries/{delivery}")).await?;
            (seen["state"] == "pending" && seen["reason"] != "").then_some(())
        })
        .await;
        self.deliveries.push(delivery);
    }

    async fn pad_log(&self, length: usize) {
        let applied = self.cluster.nodes[0].get("/v1/cluster").await["applied"].as_u64().unwrap() as usize;
        assert!(applied < length, "the snapshot came too early; raise ENTRIES_OF_A_ROUND");
        say(&format!("writing the log entries from {applied} to {length}"));
        let put = |number: usize| async move {
            let node = &self.cluster.nodes[number % PEERS];
            // The request fails while there is no leader.
            until("a variable is set", async || {
                let request = node.request(Method::PUT, "/v1/repos/filler/*/variables/FILLER");
                let answer = request.json(&json!({ "value": "" })).send().await.ok()?;
                answer.status().is_success().then_some(())
            })
            .await;
        };
        stream::iter(applied..length).map(put).buffer_unordered(32).collect::<()>().await;
    }

    /// Writes log entries until every node has a snapshot.
    async fn snapshots(&self) {
        self.pad_log(SNAPSHOT_AFTER).await;
        for node in &self.cluster.nodes {
            until(format!("{} has a snapshot", node.name), async || {
                (node.try_get("/v1/cluster").await?["snapshot"].as_u64()? > 0).then_some(())
            })
            .await;
        }
    }

    /// Stops the nodes as if all lost power. Running jobs are cut off, and the end of one job is known only
    /// to its node.
    async fn end(mut self, token: String) -> Filled {
        say("stopping the cluster");
        let backup = self.cluster.nodes[0].bytes("/v1/cluster/backup?blobs=true").await;
        fs::write(self.cluster.dir.path().join(BACKUP), backup).unwrap();

        let go = self.cluster.dir.path().join("go");
        let script = format!(
            "until test -e {} || test $CI_RUN_ATTEMPT -gt 1; do sleep 0.05; done; echo gone on",
            go.display()
        );
        let body = json!({ "script": script, "labels": ["node-2"], "name": "kept", "cpu_millis": 100 });
        let kept = self.submit(&body).await;
        self.has(&kept, "running").await;
        self.kill(WORKER);
        self.kill(0);
        self.kill(2);
        fs::write(&go, "").unwrap();
        let attempts = self.cluster.nodes[1].data().join("attempts");
        until("the result is stored", async || result(&attempts, &kept).map(drop)).await;
        self.kill(1);
        fs::remove_file(go).unwrap();
        self.project.keep(self.cluster.dir.path());
        let dir = tempfile::tempdir().unwrap();
        super::archive::copy(self.cluster.dir.path(), dir.path());
        Filled { dir, at: now_millis(), token, deliveries: std::mem::take(&mut self.deliveries) }
    }
}

/// Returns the result file of a run's only attempt.
fn result(attempts: &std::path::Path, run: &str) -> Option<PathBuf> {
    let entries = fs::read_dir(attempts).unwrap().map(|entry| entry.unwrap().path());
    let mut of =
        entries.filter(|path| path.file_name().is_some_and(|name| name.to_string_lossy().contains(run)));
    of.find_map(|path| Some(path.join("result")).filter(|path| path.exists()))
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_else(|| panic!("not a string: {value}")).to_owned()
}
