//! A repository on a real node whose jobs are plain processes, with a forge that takes its statuses.

use std::path::{Path, PathBuf};
use std::time::Duration;

use fixtures::{GitServer, MockForge, Told};
use serde_json::{Value, json};

use crate::cli_support::{self, Done};
use crate::support::{Alone, SECRET};

pub struct Project {
    pub node: Alone,
    pub git: GitServer,
    pub forge: MockForge,
    /// For files that jobs share, and for checkouts.
    pub dir: tempfile::TempDir,
}

impl Project {
    /// In `workflow`, `$SHARED` stands for the folder [`Self::dir`].
    pub async fn start(workflow: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let forge = MockForge::with_token("gitea", "t").unwrap();
        let git = GitServer::start(&workflow.replace("$SHARED", dir.path().to_str().unwrap())).unwrap();
        let node = Alone::with(|config| (config.node.slots, config.http.max_body_bytes) = (2, 2 << 20)).await;
        node.share(dir.path());
        // A forge knows a repository as OWNER/NAME.
        let owner = git.repo().with_file_name("team");
        std::fs::create_dir(&owner).unwrap();
        std::os::unix::fs::symlink(git.repo(), owner.join("demo")).unwrap();
        let statuses = json!({ "forge": "gitea", "api_url": forge.api_url(), "token": "t" });
        let repo = json!({ "clone_url": clone_url(&git), "webhook_secret": SECRET, "statuses": statuses, "job_statuses": false, "combined_status": false, "builds_merge": false });
        let (status, answer) = node.put("/v1/repos/demo", repo).await;
        assert!(status.is_success(), "{answer}");
        Self { node, git, forge, dir }
    }

    /// Commits a file to the branch that is checked out, and returns the finished run of that push.
    pub async fn push(&self, path: &str, text: &str) -> Value {
        let commit = self.git.commit(path, text).unwrap();
        let git_ref = fixtures::git(&self.git.repo(), &["symbolic-ref", "HEAD"]).unwrap();
        let (_, receipt) =
            self.node.event("push", &commit, &json!({ "ref": git_ref.trim(), "after": commit })).await;
        self.finished(&self.node.runs_of(&receipt["delivery"]).await[0]).await
    }

    pub async fn finished(&self, run: &str) -> Value {
        self.node.finished(run).await
    }

    /// Waits until the forge has this many final statuses, and returns them.
    pub fn final_statuses(&self, count: usize) -> Vec<Told> {
        let finals =
            |all: &[Told]| Vec::from_iter(all.iter().filter(|told| told.state != "pending").cloned());
        finals(&self.forge.wait(Duration::from_secs(30), |all, _| finals(all).len() >= count).unwrap())
    }

    pub async fn page(&self, path: &str) -> String {
        let request =
            self.node.http.get(self.node.url(path)).header("cookie", self.node.session_cookie().await);
        request.send().await.unwrap().text().await.unwrap()
    }

    pub fn clone_repo(&self) -> PathBuf {
        fixtures::git(self.dir.path(), &["clone", "-q", &clone_url(&self.git), "clone"]).unwrap();
        self.dir.path().join("clone")
    }

    pub async fn troupe(&self, args: &[&str]) -> Done {
        self.troupe_in(self.dir.path(), &self.node.token, args).await
    }

    pub async fn troupe_in(&self, dir: &Path, token: &str, args: &[&str]) -> Done {
        let mut command = cli_support::command(&[&self.node.url("")], token, args);
        cli_support::finish(command.current_dir(dir).spawn().unwrap()).await
    }
}

fn clone_url(git: &GitServer) -> String {
    format!("{}/team/demo", git.url().rsplit_once('/').unwrap().0)
}

pub fn id(run: &Value) -> &str {
    run["id"].as_str().unwrap()
}

#[track_caller]
pub fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part:?} in: {text}");
    }
}
