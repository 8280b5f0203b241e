//! Why a step fails that the node runs itself. The message goes to the job's log, with its secrets masked.

use std::io;

use cluster_state::MissingPermission;
use domain::{EventKind, Outcome};
use replication::IndexError;
use storage::{artifacts, caches};
use tokio::task::JoinError;

use super::checkout::MAX_PATTERNS;
use super::fork_guard::ALLOW_UNSAFE_INPUT;
use crate::machine::container_features::ContainerStepError;
use crate::machine::files::FilesError;
use crate::node::peer::PeerError;

#[derive(Debug, thiserror::Error)]
pub enum StepError {
    #[error(transparent)]
    Checkout(#[from] CheckoutError),
    #[error(transparent)]
    Cache(#[from] CacheError),
    #[error(transparent)]
    Upload(#[from] UploadStepError),
    #[error(transparent)]
    Download(#[from] DownloadError),
    #[error(transparent)]
    Container(#[from] ContainerStepError),
    #[error("the steps differ from those of the snapshot; rerun the job with --fresh")]
    StepsDiffer,
    #[error("cannot write a problem matcher: {0}")]
    Matcher(#[source] io::Error),
    #[error("cannot move the snapshot's files into the workspace: {0}")]
    SnapshotFiles(#[source] io::Error),
    #[error("the node cannot run this kind of step")]
    NotForNode,
    #[error("the node's part of this step panicked (see the node's log)")]
    Panicked,
}

/// An input has a value that the action does not take.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{input}: expected {expected}, found {found:?}")]
pub struct InvalidInput {
    pub(super) input: &'static str,
    pub(super) expected: &'static str,
    pub(super) found: String,
}

#[derive(Debug, thiserror::Error)]
pub enum CheckoutError {
    #[error(transparent)]
    Permission(#[from] MissingPermission),
    #[error(transparent)]
    Input(#[from] InvalidInput),
    #[error("there is no repository to check out: this run belongs to none")]
    NoRepository,
    #[error("path: {0:?} is not in the workspace")]
    OutsideWorkspace(String),
    #[error("sparse-checkout: expected at most {MAX_PATTERNS} lines of 1,024 bytes")]
    TooManyPatterns,
    #[error("ssh-key: the URL for SSH {0}")]
    SshUrl(git::InvalidCloneUrl),
    #[error("{input}: {source}")]
    Url { input: &'static str, source: git::InvalidCloneUrl },
    #[error("cannot store ssh-key: {0}")]
    SshKey(#[source] io::Error),
    #[error("cannot keep the token for later steps: {0}")]
    Login(#[source] io::Error),
    #[error("repository: the run's own repository has no URL with http or https")]
    NoServer,
    #[error("repository: submodules and lfs are supported only for the run's own repository")]
    OnlyForOwnRepository,
    #[error("{0}; a private repository needs `token` or `ssh-key`")]
    NeedsCredentials(#[source] git::Error),
    #[error("ref: {0} is the commit of a trial, which only that trial may check out")]
    TrialCommit(String),
    /// `what` is a repository or a commit.
    #[error(
        "refusing to check out {what} in a run for {}: code from a fork would get this run's rights; \
         set `{ALLOW_UNSAFE_INPUT}: true` only if no later step runs that code",
        event.as_str()
    )]
    CodeOfFork { what: String, event: EventKind },
    #[error("ref: {0} is on no branch and no tag, and this run is for a fork")]
    UnpublishedCommit(String),
    /// Holds the name under which a checkout is recorded.
    #[error("cannot roll back: the deployment has recorded no commit for the checkout {0:?}")]
    NotRecorded(String),
    #[error(
        "cannot repeat the checkout {0:?}: this rollback began before the cluster agreed on release 0.7; finish the \
         upgrade, and start a new rollback"
    )]
    RollbackBeforeUpgrade(String),
    #[error("cannot repeat the checkout of the recorded commit {commit}: {source}")]
    RecordedCommit { commit: String, source: git::Error },
    #[error(transparent)]
    Access(#[from] git::AccessError),
    #[error(transparent)]
    Git(#[from] git::Error),
    #[error(transparent)]
    Files(#[from] FilesError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

#[derive(Debug, thiserror::Error)]
pub enum CacheError {
    #[error("this run belongs to no repository, so it has no caches")]
    NoRepository,
    #[error("fail-on-cache-miss: there is no cache for the keys {}", .0.join(", "))]
    Miss(Vec<String>),
    #[error("cannot read the saved state of the cache: {0}")]
    State(#[from] serde_json::Error),
    #[error("none of the paths exists")]
    NoFiles,
    #[error("it has {size} bytes, more than the limit of {quota} for all caches of a repository")]
    OverQuota { size: u64, quota: u64 },
    #[error(transparent)]
    Invalid(#[from] caches::Error),
    #[error(transparent)]
    Files(#[from] FilesError),
    #[error(transparent)]
    Index(#[from] IndexError),
}

/// Why an artifact cannot be stored.
#[derive(Debug, thiserror::Error)]
pub enum UploadError {
    #[error(transparent)]
    Files(#[from] artifacts::Error),
    #[error(
        "name: {owner} has already uploaded an artifact {name:?}; use another name, or `overwrite: true`"
    )]
    NameTaken { name: String, owner: String },
    #[error("cannot add the artifact: {0}")]
    Index(#[source] IndexError),
    #[error("cannot add the artifact: the attempt may no longer run on this node")]
    NoLease,
    #[error(transparent)]
    Panic(#[from] JoinError),
}

impl UploadError {
    /// Returns `Lost` if another node may succeed, for example after a full disk, and `Failed` otherwise.
    pub(crate) fn outcome(&self) -> Outcome {
        match self {
            Self::Files(artifacts::Error::Io { source, .. })
                if source.kind() == io::ErrorKind::QuotaExceeded =>
            {
                Outcome::Failed
            }
            Self::Index(IndexError::Refused(_)) => Outcome::Failed,
            Self::Files(artifacts::Error::Io { .. }) | Self::Index(_) | Self::NoLease => Outcome::Lost,
            Self::Files(_) | Self::NameTaken { .. } | Self::Panic(_) => Outcome::Failed,
        }
    }
}

/// Why `actions/upload-artifact` fails.
#[derive(Debug, thiserror::Error)]
pub enum UploadStepError {
    #[error(transparent)]
    Input(#[from] InvalidInput),
    #[error("archive: false needs a single file, but {0} match")]
    SeveralFiles(usize),
    /// Holds the input `path`.
    #[error("no files were found with the provided path: {}", .0.replace('\n', ", "))]
    NoFiles(String),
    #[error("another job has deleted the artifact")]
    Deleted,
    #[error(transparent)]
    Files(#[from] FilesError),
    #[error(transparent)]
    Store(#[from] UploadError),
}

#[derive(Debug, thiserror::Error)]
pub enum DownloadError {
    #[error(transparent)]
    Permission(#[from] MissingPermission),
    #[error(transparent)]
    Input(#[from] InvalidInput),
    #[error("{input}: {source}")]
    Name { input: &'static str, source: artifacts::Error },
    #[error("give either name or artifact-ids, not both")]
    NameAndIds,
    #[error(
        "{input}: this run has no artifact {wanted:?}; it has: {} (use `needs` to wait for the job that uploads it; if it has expired since an earlier attempt, rerun all jobs)",
        if available.is_empty() { "none".to_owned() } else { available.join(", ") }
    )]
    NoArtifact { input: &'static str, wanted: String, available: Vec<String> },
    #[error("repository: only artifacts of the run's own repository can be downloaded")]
    OtherRepository,
    #[error("run-id: a run for a fork or for Dependabot can download only its own artifacts")]
    OtherRunForFork,
    #[error("run-id: this repository has no run {0:?} that this one may read")]
    NoRun(String),
    #[error("cannot download the artifact {name:?}: {source}")]
    Write { name: String, source: FilesError },
    #[error(transparent)]
    Files(#[from] FilesError),
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error(transparent)]
    Rollback(#[from] domain::UnusableArtifact),
}
