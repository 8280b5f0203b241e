//! Test support: a node that checks out commits of one repository.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use domain::RepoId;
use fixtures::Result;
use git::{Checkout, CloneUrl, Mirrors, Source, checkout};

pub const REPO: RepoId = RepoId(7);
const PATIENCE: Duration = Duration::from_secs(60);

/// A node's mirrors and a workspace.
pub struct Node {
    pub dir: tempfile::TempDir,
    pub mirrors: Mirrors,
}

impl Node {
    pub fn new() -> Result<Self> {
        let dir = tempfile::tempdir()?;
        fs::create_dir(dir.path().join("workspace"))?;
        let mirrors = Mirrors::new(dir.path().join("mirrors"), PATIENCE);
        Ok(Self { dir, mirrors })
    }

    pub fn workspace(&self) -> PathBuf {
        self.dir.path().join("workspace")
    }

    pub fn read(&self, path: &str) -> Option<String> {
        fs::read_to_string(self.workspace().join(path)).ok()
    }

    /// Checks out a whole commit with depth 1. `change` can change these settings.
    pub async fn checkout(
        &self,
        url: &CloneUrl,
        commit: &str,
        change: impl FnOnce(&mut Checkout),
    ) -> std::result::Result<Vec<String>, String> {
        let git_ref = "refs/heads/main".to_owned();
        let commit = commit.to_owned();
        let source =
            Source { repo: REPO, url: url.clone(), git_ref: git_ref.clone(), commit: commit.clone() };
        self.mirrors.ensure_commit(&source).await.map_err(|error| error.to_string())?;
        let mirror = self.mirrors.dir(REPO);
        let mut wanted = Checkout {
            mirror,
            config: String::new(),
            origin: url.redacted(),
            staging: self.dir.path().join("staging"),
            workspace: safe_fs::Folder::new(self.workspace()),
            path: String::new(),
            git_ref,
            commit,
            depth: 1,
            tags: false,
            sparse: None,
            submodules: None,
            large_files: None,
            owner: None,
            timeout: PATIENCE,
            writing: None,
            over: None,
            spare: None,
            passage: None,
        };
        change(&mut wanted);

        // Each checkout stands for another job, unless it names an earlier one.
        if wanted.over.is_none() {
            safe_fs::remove_tree(&self.workspace().join(".git")).map_err(|error| error.to_string())?;
        }
        checkout(wanted).await.map(|report| report.lines).map_err(|error| error.to_string())
    }
}
