//! Runs real workflows under faults, and compares the cluster's records with a ledger of what their steps did
//! (docs/internals/chaos.md). It uses only public interfaces, so it also judges the binary of another release.

mod faults;
pub mod jobs;
mod ledger;
pub mod times;

use std::path::PathBuf;

use fixtures::GitServer;
use fixtures::effects::{self, End};
use reqwest::Method;
use serde_json::{Value, json};

use self::faults::Crash;
pub use self::faults::Fault;
use self::jobs::{EFFECT_NAME, Job, SECRET};
pub use self::ledger::{Entry, Ledger, Pace};
use crate::cluster::{Cluster, NO_ACTIONS, Plan};
use crate::push::{Webhook, register};
use crate::{now_nanos, until};

/// Enough for all kinds of jobs on one node.
const SLOTS: u16 = 10;
/// The allowed difference between the cluster's time and this machine's.
const SLACK_MILLIS: u64 = 100;

/// Returns a plan for this many peers, with the default timing. `binary` is None for this build.
#[must_use]
pub fn plan(peers: usize, binary: Option<PathBuf>) -> Plan {
    Plan { binary, slots: SLOTS, wires: peers > 1, more: NO_ACTIONS.to_owned(), ..Plan::docker(peers) }
}

/// A cluster whose repository has one workflow for each of some jobs.
pub struct Stage {
    pub cluster: Cluster,
    pub ledger: Ledger,
    git: GitServer,
    jobs: Vec<Job>,
    /// The runs that have not been recorded yet.
    runs: Vec<String>,
    crashes: Vec<Crash>,
}

impl Stage {
    pub async fn start(plan: &Plan, jobs: &[Job]) -> Self {
        let ledger = Ledger::start();
        let git = GitServer::start(&jobs[0].workflow(&ledger.name)).unwrap();
        for job in &jobs[1..] {
            git.commit(&format!(".github/workflows/{}.yml", job.key), &job.workflow(&ledger.name)).unwrap();
        }

        let cluster = Cluster::start_with(plan).await;
        register(&cluster, &git).await;
        set_secret(&cluster).await;
        Self { cluster, ledger, git, jobs: jobs.to_vec(), runs: Vec::new(), crashes: Vec::new() }
    }

    /// Pushes a commit, which starts each job once.
    pub async fn push(&mut self) {
        let runs = push(&self.cluster, &self.git).await;
        assert_eq!(runs.len(), self.jobs.len(), "each workflow must have a run");
        self.runs.extend(runs);
    }

    /// Like [`Self::push`], and lets only this node take jobs until `steps` of them run.
    pub async fn push_to(&mut self, node: usize, steps: usize) {
        let asked = &self.cluster.nodes[node];
        let others = self.cluster.nodes.iter().filter(|other| other.name != asked.name);
        let others = Vec::from_iter(others.map(|other| other.name.clone()));
        for other in &others {
            self.command(&["drain", other]).await;
        }

        self.push().await;
        self.ledger.until_running(steps).await;

        for other in &others {
            self.command(&["drain", "--off", other]).await;
        }
    }

    /// Runs a `troupe` command, again while an election is in its way.
    pub async fn command(&self, arguments: &[&str]) {
        let succeeds = async || (self.cluster.nodes[0].cli(arguments).code == 0).then_some(());
        until(format!("troupe {arguments:?} succeeds"), succeeds).await;
    }

    /// Waits until a node works again. By then it has stopped all steps that it means to stop.
    pub async fn until_recovered(&self, node: usize) {
        self.cluster.settled().await;
        self.cluster.runs_job_on(&self.cluster.nodes[node].name).await;
    }

    /// Lets all steps end, and returns the jobs that were pushed since the last call.
    pub async fn finish(&mut self) -> Vec<effects::Job> {
        self.ledger.set_pace(Pace::FINISH);
        let mut runs = Vec::new();
        for run in std::mem::take(&mut self.runs) {
            runs.push(self.cluster.finished(0, &run).await);
        }
        self.ledger.until_idle().await;

        let mut records = Vec::new();
        for run in &runs {
            records.push(self.record(run).await);
        }
        records
    }

    async fn record(&self, run: &Value) -> effects::Job {
        let shown = &run["jobs"][0];
        let job = self.jobs.iter().find(|job| shown["key"] == job.key).unwrap_or_else(|| panic!("{run}"));
        let page = self.cluster.nodes[0].get(&format!("/v1/jobs/{}/attempts", text(&shown["id"]))).await;
        let attempts = page["items"].as_array().unwrap();

        let entries = self.ledger.entries().into_iter().filter(|entry| run["id"] == entry.run);
        let entries = entries.map(|entry| self.complete_entry(&entry, &attempts[entry.attempt - 1]));

        effects::Job {
            name: format!("{} ({}: {})", job.key, text(&shown["outcome"]), text(&shown["reason"])),
            attempts: attempts.len(),
            has_failed_by_fault: shown["outcome"] != "succeeded",
            names_effect: text(&shown["reason"]).contains(EFFECT_NAME),
            entries: entries.collect(),
            ..job.to_record()
        }
    }

    /// Adds why the step has ended.
    fn complete_entry(&self, entry: &Entry, attempt: &Value) -> effects::Entry {
        let ended = entry.ended.expect("no step runs");
        let time = |field: &str| attempt[field].as_u64().expect("the attempt has ended");
        let has_hit = |crash: &Crash| {
            attempt["node"] == crash.node && time("placed_at") <= crash.ended && crash.began <= ended
        };

        let end = if entry.is_completed {
            End::Completed
        } else if self.crashes.iter().any(has_hit) {
            End::Crashed
        } else if time("finished_at") <= ended + SLACK_MILLIS {
            End::GivenUp
        } else {
            End::Stopped
        };

        let has_other_peer = self.cluster.peers() > 1;
        effects::Entry {
            step: entry.step,
            attempt: entry.attempt,
            began: entry.began,
            ended,
            end,
            has_other_peer,
        }
    }
}

async fn set_secret(cluster: &Cluster) {
    let path = format!("/v1/repos/demo/secrets/{SECRET}");
    let body = json!({ "value": "not a real address" });

    until("the secret is set", async || {
        let answer = cluster.nodes[0].request(Method::PUT, &path).json(&body).send().await.ok()?;
        answer.status().is_success().then_some(())
    })
    .await;
}

/// Pushes a new commit, and returns its runs.
async fn push(cluster: &Cluster, git: &GitServer) -> Vec<String> {
    let node = &cluster.nodes[0];
    let number = now_nanos().to_string();
    let webhook = Webhook::push(&git.commit("NOTES", &number).unwrap(), &number);

    let delivery = until("the push is accepted", async || {
        let answer: Value = webhook.post(node).await.ok()?.json().await.ok()?;
        Some(answer["delivery"].as_str()?.to_owned())
    })
    .await;

    until("the push has its runs", async || {
        let seen = node.try_get(&format!("/v1/deliveries/{delivery}")).await?;
        let runs = seen["runs"].as_array().filter(|_| seen["state"] == "expanded")?;
        Some(runs.iter().map(|run| text(run).to_owned()).collect())
    })
    .await
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
