//! A node with the private repository `team/demo`, a private neighbour `team/lib`, and events of every trust level.

use std::sync::atomic::{AtomicU32, Ordering};

use fixtures::{PrivateGit, git};
use node::config::{Config, Role};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

use crate::cli_support::{Done, troupe_with};
use crate::support::{Alone, SECRET, sign, usual_role};

pub const FILE: &str = ".github/workflows/ci.yml";

pub struct Team {
    pub node: Alone,
    pub git: PrivateGit,
    deliveries: AtomicU32,
}

/// A finished run, with the log of each job.
pub struct Ended {
    pub run: Value,
    pub logs: Vec<String>,
}

impl Team {
    pub async fn start(workflow: &str, change: impl FnOnce(&mut Config)) -> Self {
        Self::with_jobs_on(usual_role(), workflow, change).await
    }

    pub async fn with_jobs_on(role: Role, workflow: &str, change: impl FnOnce(&mut Config)) -> Self {
        let git = PrivateGit::start(workflow, "x-access-token", "t0ken").unwrap();
        let node = Alone::with_jobs_on(role, |config| {
            config.node.slots = 2;
            config.actions.source = git.url().replace("/team/demo", "");
            change(config);
        });
        Self::with_repository(node.await, git).await
    }

    pub async fn on_worker(workflow: &str) -> Self {
        let node = Alone::with_worker(|config| config.node.slots = 1).await;
        Self::with_repository(node, PrivateGit::start(workflow, "x-access-token", "t0ken").unwrap()).await
    }

    async fn with_repository(node: Alone, git: PrivateGit) -> Self {
        let team = Self { node, git, deliveries: AtomicU32::default() };
        team.register("team/demo", json!({ "approve_forks": false, "builds_merge": false })).await;
        team
    }

    /// Registers or changes a repository of the server.
    pub async fn register(&self, name: &str, mut body: Value) -> Value {
        let defaults = [("clone_url", &*self.url(name)), ("webhook_secret", SECRET), ("token", "t0ken")];
        for (field, value) in defaults {
            body.as_object_mut().unwrap().entry(field).or_insert(value.into());
        }
        let (status, answer) = self.node.put(&format!("/v1/repos/{name}"), body).await;
        assert!(status.is_success(), "{answer}");
        answer
    }

    pub fn url(&self, name: &str) -> String {
        self.git.url().replace("team/demo", name)
    }

    pub fn in_git(&self, args: &[&str]) -> String {
        git(&self.git.repo(), args).unwrap().trim().to_owned()
    }

    /// Adds `team/lib` with a file NOTE, an action that prints `from lib`, and the tag v1. Makes it the submodule `lib`.
    pub fn add_library(&self) {
        let library = self.git.repo().with_file_name("lib");
        git(library.parent().unwrap(), &["init", "-q", "-b", "main", "lib"]).unwrap();
        std::fs::write(library.join("NOTE"), "note of lib\n").unwrap();
        let action = "runs: {using: composite, steps: [{shell: sh, run: echo from lib}]}";
        std::fs::write(library.join("action.yml"), action).unwrap();
        let commit = ["-c", "user.name=t", "-c", "user.email=t@example.com", "commit", "-q", "-m", "lib"];
        for args in [&["add", "."][..], &commit, &["tag", "v1"]] {
            git(&library, args).unwrap();
        }
        self.in_git(&["-c", "protocol.file.allow=always", "submodule", "add", "-q", "../lib"]);
        self.git.commit("README", "").unwrap();
    }

    /// Points a full ref to a new commit after that of `main`, with this text in the file NOTE.
    pub fn commit_at(&self, git_ref: &str, note: &str) -> String {
        self.in_git(&["checkout", "-q", "--detach"]);
        let commit = self.git.commit("NOTE", note).unwrap();
        self.in_git(&["update-ref", git_ref, &commit]);
        self.in_git(&["checkout", "-q", "main"]);
        commit
    }

    pub fn push_of(&self, git_ref: &str, sender: &str) -> Value {
        json!({ "ref": git_ref, "after": self.in_git(&["rev-parse", git_ref]), "sender": { "login": sender } })
    }

    /// A pull request from the repository `from`, whose head is at its ref.
    pub fn pull_request(&self, number: u32, from: &str) -> Value {
        let side = |name: &str, git_ref: &str, repo: &str| json!({ "ref": name, "sha": self.in_git(&["rev-parse", git_ref]), "repo": { "full_name": repo } });
        let head = side("topic", &format!("refs/pull/{number}/head"), from);
        let base = side("main", "main", "team/demo");
        let request = json!({ "number": number, "head": head, "base": base });
        json!({ "action": "opened", "number": number, "sender": { "login": "eve" }, "pull_request": request })
    }

    /// Sends a webhook as GitHub does, and returns the runs of all its deliveries.
    pub async fn send(&self, event: &str, body: &Value) -> Vec<String> {
        let id = self.deliveries.fetch_add(1, Ordering::Relaxed);
        let mut body = body.clone();
        // An equal body would count as a repetition.
        body["number_in_test"] = id.into();
        let body = body.to_string();
        let response =
            self.node.hook("team/demo", &body, &id.to_string(), event, Some(&sign(SECRET, &body))).await;
        let status = response.status();
        let answer = response.json::<Value>().await.unwrap();
        assert_eq!(status, StatusCode::ACCEPTED, "{answer}");
        let mut runs = self.node.runs_of(&answer["delivery"]).await;
        for delivery in answer["more"].as_array().into_iter().flatten() {
            runs.extend(self.node.runs_of(delivery).await);
        }
        runs
    }

    /// Sends a webhook, and waits for the end of its only run.
    pub async fn run(&self, event: &str, body: &Value) -> Ended {
        let runs = self.send(event, body).await;
        assert_eq!(runs.len(), 1, "{event}");
        self.ended(&runs[0]).await
    }

    pub async fn push(&self, git_ref: &str) -> Ended {
        self.run("push", &self.push_of(git_ref, "ann")).await
    }

    pub async fn ended(&self, id: &str) -> Ended {
        let run = self.node.finished(id).await;
        let mut logs = Vec::new();
        for job in run["jobs"].as_array().into_iter().flatten() {
            let log = self.text(&format!("/v1/attempts/{}/1/log", job["id"].as_str().unwrap())).await;
            logs.push(format!("{log}{}", job["reason"].as_str().unwrap_or_default()));
        }
        Ended { run, logs }
    }

    pub async fn text(&self, path: &str) -> String {
        self.node.authorized(Method::GET, path).send().await.unwrap().text().await.unwrap()
    }

    /// Runs `troupe` with these words, and `k3y-value` as its input.
    pub async fn cli(&self, words: &str) -> Done {
        let token = std::fs::read_to_string(self.node.peer_dir().join(raft_store::TOKEN_FILE)).unwrap();
        let words = words.replace("URL", &self.url("team/demo"));
        troupe_with(&[&self.node.url("")], token.trim(), &Vec::from_iter(words.split(' ')), b"k3y-value")
            .await
    }

    pub async fn set(&self, words: &str) -> String {
        let done = self.cli(words).await;
        assert_eq!(done.code, 0, "{words}: {}", done.stderr);
        done.text() + &done.stderr
    }
}

pub fn comment() -> Value {
    let issue = json!({ "number": 7, "pull_request": {} });
    json!({ "action": "created", "issue": issue, "comment": { "body": "hi" }, "sender": { "login": "eve" } })
}

impl Ended {
    /// Checks that the log or the reason of a job has these words.
    #[track_caller]
    pub fn says(&self, job: usize, words: &str) -> &Self {
        let log = self.logs.get(job).map_or("", String::as_str);
        assert!(log.contains(words), "no {words:?} in {log}\n{:#}", self.run);
        self
    }

    #[track_caller]
    pub fn is(&self, trust: &str, outcome: &str) -> &Self {
        let found = (self.run["trust"].as_str(), self.run["outcome"].as_str());
        assert_eq!(found, (Some(trust), Some(outcome)), "{:#?}\n{:#}", self.logs, self.run);
        self
    }
}
