//! The work that clients give to the sound peers, and the evidence of how often each job has started.

use std::fs;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::Duration;

use fixtures::GitServer;
use fixtures::wait::{Wait, saw};
use futures::future::try_join_all;
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};

use super::stage::SOUND;
use super::{Checked, look};
use crate::client::{Client, change};
use crate::cluster::Cluster;
use crate::evidence::Evidence;
use crate::history::Answer;
use crate::now_nanos;
use crate::push::Webhook;

/// Longer than a node waits for a change.
const REQUEST_LIMIT: Duration = Duration::from_secs(15);

/// Returns a text that needs several packets, even if it is compressed.
#[must_use]
pub fn long_text() -> String {
    hex::encode(Vec::from_iter((0..2000).map(|_| rand::random::<u8>())))
}

/// Something that a peer has accepted.
#[derive(Debug, Clone)]
pub(super) struct Accepted {
    /// The line that its job writes when it starts.
    mark: String,
    /// The path of its run or delivery.
    path: String,
}

pub(super) struct Work {
    peers: [Client; 2],
    git: GitServer,
    starts: Starts,
    accepted: Mutex<Vec<Accepted>>,
}

enum Starts {
    /// Jobs that are plain processes append a line to this file.
    File(PathBuf),
    /// Jobs in containers can write to no file of the host.
    Containers(Evidence),
}

fn starts_file(cluster: &Cluster) -> PathBuf {
    cluster.dir.path().join("starts")
}

impl Work {
    pub(super) fn workflow(cluster: &Cluster, executor: &str) -> String {
        let file = if executor == "docker" { "/dev/null".into() } else { starts_file(cluster) };
        let step = format!("echo $GITHUB_SHA >>{}", file.display());
        format!("on: push\njobs:\n  build:\n    runs-on: linux\n    steps:\n      - run: {step}\n")
    }

    pub(super) fn new(cluster: &Cluster, executor: &str, git: GitServer) -> Self {
        let starts = match executor {
            "docker" => Starts::Containers(Evidence::start(cluster.docker())),
            _ => Starts::File(starts_file(cluster)),
        };
        let peers = SOUND.map(|peer| Client::of(&cluster.nodes[peer]));
        Self { peers, git, starts, accepted: Mutex::default() }
    }

    /// Repeats a request until it is accepted, and returns the id in the answer.
    async fn send(what: &str, request: impl Fn() -> RequestBuilder) -> Checked<String> {
        look(Wait::new(format!("{what} is accepted")), async || {
            let answer = change(request().timeout(REQUEST_LIMIT)).await;
            saw(format_args!("{answer:?}"));
            if let Answer::Done(id) = answer { Some(id) } else { None }
        })
        .await
    }

    fn record(&self, mark: String, path: String) -> Accepted {
        let accepted = Accepted { mark, path };
        self.accepted.lock().unwrap().push(accepted.clone());
        accepted
    }

    /// Submits a job through one of the sound peers. `job` says where it may run.
    pub(super) async fn submit(&self, turn: usize, mut job: Value) -> Checked<Accepted> {
        let mark = format!("{}-{turn}", now_nanos());
        let file = if let Starts::File(file) = &self.starts { file.clone() } else { "/dev/null".into() };
        job["script"] = json!(format!("echo {mark} >>{}; echo {}", file.display(), long_text()));

        let peer = &self.peers[turn % self.peers.len()];
        let request = || peer.request(Method::POST, "/v1/runs").header("idempotency-key", &mark).json(&job);
        let run = Self::send("a submit", request).await?;
        Ok(self.record(mark, format!("/v1/runs/{run}")))
    }

    /// Pushes a commit, and sends its webhook to the peer that does not lead at first.
    pub(super) async fn push(&self) -> Checked<Accepted> {
        let commit = self.git.commit("file", &now_nanos().to_string()).unwrap();
        let webhook = Webhook::push(&commit, &commit);
        let delivery = Self::send("a webhook", || self.peers[1].webhook(&webhook)).await?;
        Ok(self.record(commit, format!("/v1/deliveries/{delivery}")))
    }

    /// Waits until the work has succeeded, and returns its run.
    pub(super) async fn succeeds(&self, work: &Accepted, limit: Duration) -> Checked<Value> {
        let run = look(Wait::new(format!("{} has ended", work.path)).limit(limit), async || {
            let mut seen = self.peers[0].found(&work.path).await?;
            if let Some(run) = seen["runs"][0].as_str() {
                seen = self.peers[0].found(&format!("/v1/runs/{run}")).await?;
            }
            let job = &seen["jobs"][0];
            match job.is_null() {
                true => saw(&seen),
                false => saw(format_args!("{} on {}: {}", job["state"], job["node"], job["reason"])),
            }
            seen["outcome"].is_string().then_some(seen)
        })
        .await?;
        if run["outcome"] == "succeeded" {
            Ok(run)
        } else {
            Err(format!("a run has not succeeded: {}, {}", run["error"], run["jobs"][0]["reason"]))
        }
    }

    /// Checks that all accepted work has succeeded, that each job has started once, and that there are no other runs.
    pub(super) async fn all_ran_once(&self, limit: Duration) -> Checked {
        let accepted = self.accepted.lock().unwrap().clone();
        let runs = try_join_all(accepted.iter().map(|work| self.succeeds(work, limit))).await?;
        for (work, run) in accepted.iter().zip(&runs) {
            let starts = look(Wait::new(format!("{} has left evidence", work.path)), async || {
                Some(self.starts_of(work, run)).filter(|starts| *starts > 0)
            })
            .await?;
            if starts > 1 {
                return Err(format!("the job of {} has started {starts} times", work.path));
            }
        }

        let all =
            look(Wait::new("the runs are listed"), async || self.peers[0].all("/v1/runs", "").await).await?;
        match all.len() == runs.len() {
            true => Ok(()),
            false => Err(format!("{} runs were accepted, but there are {}", runs.len(), all.len())),
        }
    }

    fn starts_of(&self, work: &Accepted, run: &Value) -> usize {
        match &self.starts {
            Starts::File(file) => {
                fs::read_to_string(file).unwrap_or_default().lines().filter(|line| *line == work.mark).count()
            }
            Starts::Containers(evidence) => {
                let containers = evidence.containers(&[]);
                let of_job = containers.iter().filter(|container| run["jobs"][0]["id"] == container.job());
                of_job.filter(|container| !container.ran(u64::MAX).is_empty()).count()
            }
        }
    }
}
