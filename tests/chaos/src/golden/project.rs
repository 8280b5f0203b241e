//! The repository whose workflows the stored cluster ran, and will run when it starts again.

use std::fs;
use std::path::Path;

use fixtures::{PrivateGit, git};

use crate::now_millis;

/// The repository with its history, stored in the cluster's directory.
const BUNDLE: &str = "project.bundle";
/// The schedule fires this many minutes after the repository was created, so that it does not fire while
/// tests compare the stored data.
const MINUTES: u64 = 40;
/// This many milliseconds after the cluster stopped, the schedule has fired and retries are due.
pub const SCHEDULE_AFTER: u64 = 45 * 60_000;

/// User and password for fetching the repository.
pub const TOKEN: &str = "ann:t0ken-of-ann";

const DIRECTORY: &str = ".github/workflows";

fn serve() -> PrivateGit {
    let (user, password) = TOKEN.split_once(':').expect("both");
    PrivateGit::start("", user, password).unwrap()
}

/// A commit that the server's branches do not have.
pub struct UnpushedCommit {
    /// Its parent, the tip of `main`.
    pub base: String,
    pub commit: String,
    /// A git pack with the objects that `base` lacks.
    pub pack: Vec<u8>,
}

/// The repository and the server that serves it.
pub struct Project {
    pub git: PrivateGit,
}

impl Project {
    /// Creates the repository.
    #[must_use]
    pub fn new() -> Self {
        let minute = (now_millis() / 60_000 + MINUTES) % 60;
        let git = serve();
        for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("golden/workflows")).unwrap() {
            let path = entry.unwrap().path();
            let text = fs::read_to_string(&path).unwrap().replace("MINUTE", &minute.to_string());
            let name = path.file_name().expect("a file").to_string_lossy();
            git.commit(&format!("{DIRECTORY}/{name}"), &text).unwrap();
        }
        Self { git }
    }

    /// Stores the repository in a directory.
    pub fn keep(&self, dir: &Path) {
        let bundle = dir.join(BUNDLE);
        git(&self.git.repo(), &["bundle", "create", "-q", bundle.to_str().unwrap(), "--all"]).unwrap();
    }

    /// Restores a repository that was stored in a directory.
    #[must_use]
    pub fn kept(dir: &Path) -> Self {
        let server = serve();
        let bundle = dir.join(BUNDLE);
        let run = |args: &[&str]| git(&server.repo(), args).unwrap();
        run(&["fetch", "-q", "--update-head-ok", bundle.to_str().unwrap(), "+refs/*:refs/*"]);
        run(&["reset", "-q", "--hard", "main"]);
        Self { git: server }
    }

    /// Creates a commit in a fork, with the ref that a forge creates for a pull request. Returns it and the
    /// commit of `main`.
    #[must_use]
    pub fn fork(&self, number: u32) -> (String, String) {
        let repo = self.git.repo();
        let run = |args: &[&str]| git(&repo, args).unwrap();
        let main = run(&["rev-parse", "HEAD"]).trim().to_owned();
        run(&["checkout", "-q", "-b", "of-a-fork"]);
        let commit = self.git.commit("README", &format!("request {number}\n")).unwrap();
        run(&["update-ref", &format!("refs/pull/{number}/head"), &commit]);
        run(&["checkout", "-q", "main"]);
        run(&["branch", "-q", "-D", "of-a-fork"]);
        (commit, main)
    }

    /// Creates a commit that changes the file `ROUND`.
    #[must_use]
    pub fn unpushed(&self, text: &str) -> UnpushedCommit {
        let run = |args: &[&str]| git(&self.git.repo(), args).unwrap().trim().to_owned();
        let base = run(&["rev-parse", "HEAD"]);
        run(&["checkout", "-q", "--detach"]);
        let commit = self.git.commit("ROUND", text).unwrap();
        run(&["bundle", "create", "-q", ".git/unpushed", &format!("{base}..HEAD")]);
        run(&["checkout", "-q", "main"]);
        // A bundle is a header, an empty line and a pack.
        let bundle = fs::read(self.git.repo().join(".git/unpushed")).unwrap();
        let header = bundle.windows(2).position(|pair| pair == b"\n\n").expect("a bundle has a header");
        UnpushedCommit { base, commit, pack: bundle[header + 2..].to_vec() }
    }
}

impl Default for Project {
    fn default() -> Self {
        Self::new()
    }
}
