//! A repository with actions: where its mirror lies, and what the errors of its server mean.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use domain::RepoId;
use egress::Trust;
use sha2::{Digest, Sha256};
use tokio::sync::OwnedMutexGuard;

use super::clone_url::Credentials;
use super::layout::ACTIONS;
use super::text::contains_any;
use super::{CloneUrl, Error, Mirrors, blocking};

/// Fragments of git's error output that mean the repository is missing. A private repository looks the same,
/// or makes the server ask for a password.
pub(super) const NO_REPOSITORY_MESSAGES: [&str; 7] = [
    "Repository not found",
    "/' not found",
    "repository not exported",
    "does not appear to be a git repository",
    "could not read Username",
    "Authentication failed",
    // A redirect: the repository has moved, and git is not allowed to follow redirects.
    "returned error: 30",
];
/// The git server's error text for a missing commit.
pub(super) const NO_COMMIT_MESSAGE: &str = "not our ref";

/// A repository that contains actions. `trust` says whether the URL came from the configuration or from a
/// workflow file.
#[derive(Debug, Clone)]
pub struct ActionRepository {
    pub url: CloneUrl,
    pub trust: Trust,
    /// Set for a run's own repository. Its files come from its usual mirror, which must have the commit: the server
    /// lacks those of trials and of some merges.
    pub own: Option<RepoId>,
}

impl ActionRepository {
    #[must_use]
    pub fn new(url: CloneUrl, trust: Trust) -> Self {
        Self { url, trust, own: None }
    }
}

impl Mirrors {
    /// Returns the path of a repository's action mirror. Fetches with and without credentials use separate
    /// mirrors.
    pub(super) fn action_mirror(&self, repository: &ActionRepository) -> PathBuf {
        let trust = match repository.trust {
            Trust::Registered => "registered",
            Trust::Others => "others",
        };
        let credentials_tag = match repository.url.credentials() {
            Credentials::Nobody => "",
            Credentials::Basic(..) | Credentials::Key(_) | Credentials::Relayed(_) => "as given",
        };
        let name = Sha256::digest(format!("{trust} {} {credentials_tag}", repository.url.redacted()));
        self.root.join(ACTIONS).join(&hex::encode(name)[..40])
    }

    /// Like [`Mirrors::open`], for a mirror that all repositories share.
    pub(super) async fn open_action_mirror(&self, mirror: &Path) -> Result<OwnedMutexGuard<()>, Error> {
        let all = self.root.join(ACTIONS);
        blocking("make the directory of actions", move || {
            fs::create_dir_all(&all)?;
            // The mirrors may hold private repositories, so no other user may list or read them.
            fs::set_permissions(&all, Permissions::from_mode(0o700))
        })
        .await?;
        self.open(mirror).await
    }
}

pub(super) fn missing(repository: &ActionRepository, wanted: &str) -> Error {
    Error::NoSuchCommit { wanted: Some(wanted.to_owned()), url: repository.url.redacted() }
}

/// Adds the repository and ref to an error. Maps a missing repository or commit to `NoSuchCommit`, because
/// retrying cannot help.
pub(super) fn add_context(error: Error, repository: &ActionRepository, git_ref: &str) -> Error {
    let named = |action: String| format!("{action} for {git_ref} of {}", repository.url);
    match error {
        Error::Failed { stderr, .. } if contains_any(&stderr, &[NO_COMMIT_MESSAGE]) => {
            missing(repository, git_ref)
        }
        Error::Failed { stderr, .. } if contains_any(&stderr, &NO_REPOSITORY_MESSAGES) => {
            Error::NoSuchCommit { wanted: None, url: repository.url.redacted() }
        }
        Error::Failed { action, stderr } => Error::Failed { action: named(action), stderr },
        Error::TimedOut { action, seconds } => Error::TimedOut { action: named(action), seconds },
        Error::Io { action, source } => Error::Io { action: named(action), source },
        error => error,
    }
}
