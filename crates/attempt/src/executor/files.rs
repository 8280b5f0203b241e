//! Moves files between the node and a machine. The callers decide what is moved, and an executor how.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use domain::{ActionSource, Blob, CacheEntry, RepoId, Timestamp};
use futures::future::BoxFuture;
use git::{ActionRepository, LargeFiles, Sparse, Submodules};
use storage::artifacts::{self, JobFileSystem, Reader};
use storage::caches::{ArchiveSummary, Paths};
use tokio_util::sync::CancellationToken;

use super::MachineError;
use crate::builtin::context::StepContext;
use crate::disk::hashes::HashError;
use crate::inputs::workspace::Workspace;
use crate::nodejs::Build;

pub(crate) const MAX_EDITED_BYTES: u64 = 1 << 20;
/// For all test reports of a job together.
pub(crate) const REPORT_LIMITS: artifacts::Limits = artifacts::Limits { files: 10_000, bytes: 256 << 20 };

pub(crate) trait MachineFiles: Send + Sync {
    /// Computes `hashFiles`. Blocking.
    fn hash(
        &self,
        workspace: &Workspace,
        patterns: &[String],
        stop: &CancellationToken,
    ) -> Result<String, HashError>;
    /// Reads a file of the workspace. Returns None unless it is a regular file of at most `limit` bytes. Blocking.
    fn read(&self, workspace: &Workspace, path: &Path, limit: u64) -> Option<Vec<u8>>;
    /// Changes a small text file of the workspace in place. Follows no link. Blocking.
    fn edit(&self, workspace: &Workspace, path: &Path, change: &dyn Fn(&mut String)) -> io::Result<()>;
    /// Writes a file into the job's temporary directory, which only its owner can read. Returns its path in the job.
    fn write_private(
        &self,
        name: String,
        text: String,
        owner: FileOwner,
    ) -> BoxFuture<'_, io::Result<String>>;

    fn check_out<'a>(
        &'a self,
        step: &'a StepContext,
        plan: CheckoutPlan,
    ) -> BoxFuture<'a, Result<(), FilesError>>;

    /// `is_exact` says whether the cache has the step's own key, so that the next run is likely to restore it too.
    fn restore_cache<'a>(
        &'a self,
        step: &'a StepContext,
        entry: &'a CacheEntry,
        paths: Arc<Paths>,
        is_exact: bool,
    ) -> BoxFuture<'a, Result<(), FilesError>>;
    /// Stores an archive of the matching files as a blob on this node.
    fn pack_cache<'a>(
        &'a self,
        step: &'a StepContext,
        paths: Arc<Paths>,
    ) -> BoxFuture<'a, Result<(Blob, ArchiveSummary), FilesError>>;
    /// Notes that later jobs are likely to restore this cache.
    fn expect_cache<'a>(&'a self, step: &'a StepContext, blob: Blob, paths: Arc<Paths>) -> BoxFuture<'a, ()>;

    /// Opens the job's files, so that a step can select those that match `paths`. Reading fails after `stop` has fired.
    fn open_for_step<'a>(
        &'a self,
        step: &'a StepContext,
        paths: &'a str,
        stop: CancellationToken,
    ) -> BoxFuture<'a, Result<FileOpener, FilesError>>;
    /// Opens the workspace and the temporary directory of a job that has ended. Blocking.
    fn open_after_job(&self, workspace: &Workspace) -> Result<JobFileSystem, artifacts::Error>;
    /// Like [`Self::open_after_job`], but may show only the XML files that the job has written since this time. Blocking.
    fn open_new_reports(&self, workspace: &Workspace, since: Timestamp) -> Result<JobFileSystem, FilesError>;

    /// Returns the absolute path of a folder that a step names, which may be relative or begin with `~`.
    fn resolve_folder<'a>(
        &'a self,
        step: &'a StepContext,
        path: &'a str,
    ) -> BoxFuture<'a, Result<PathBuf, FilesError>>;
    fn write_artifact<'a>(
        &'a self,
        step: &'a StepContext,
        artifact: Reader,
        folder: PathBuf,
    ) -> BoxFuture<'a, Result<(), FilesError>>;

    /// Gives the running job an action's files, unless it has them.
    fn add_action<'a>(
        &'a self,
        repository: &'a ActionRepository,
        source: &'a ActionSource,
    ) -> BoxFuture<'a, Result<(), git::Error>>;
    /// Returns the build of Node.js that a job from this image needs, or None if the machine has this version already.
    fn missing_runtime<'a>(
        &'a self,
        image: &'a str,
        version: u16,
    ) -> BoxFuture<'a, Result<Option<Build>, FilesError>>;
    /// Gives the running job the Node.js in this directory of the node.
    fn add_runtime(&self, version: u16, runtime: PathBuf) -> BoxFuture<'_, Result<(), FilesError>>;

    /// Puts the files in place that the steps of a reused set-up would have made.
    fn restore_setup<'a>(&'a self, step: &'a StepContext) -> BoxFuture<'a, io::Result<()>>;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileOwner {
    Job,
    Node,
}

/// Opens the files of a running job. Blocking.
pub(crate) type FileOpener = Box<dyn FnOnce() -> Result<JobFileSystem, artifacts::Error> + Send>;

/// A commit that this node has fetched, and how to check it out. [`git::Checkout`] describes the fields.
pub(crate) struct CheckoutPlan {
    /// Set if the commit is from the run's own repository.
    pub(crate) own_repo: Option<RepoId>,
    pub(crate) mirror: PathBuf,
    pub(crate) origin: String,
    pub(crate) config: String,
    pub(crate) path: String,
    pub(crate) git_ref: String,
    pub(crate) commit: String,
    pub(crate) depth: u32,
    pub(crate) tags: bool,
    pub(crate) sparse: Option<Sparse>,
    pub(crate) submodules: Option<Submodules>,
    pub(crate) large_files: Option<LargeFiles>,
    /// If false, the untracked files of an earlier checkout of the same repository stay.
    pub(crate) removes_untracked: bool,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum FilesError {
    #[error(transparent)]
    Machine(#[from] MachineError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Git(#[from] git::Error),
    #[error(transparent)]
    Artifact(#[from] artifacts::Error),
    #[error("cannot {action} {what}: {source}")]
    File { action: &'static str, what: String, source: io::Error },
    #[error("HOME is {0:?}, which is not an absolute path")]
    RelativeHome(String),
    #[error("/etc/passwd: {0}")]
    Passwd(io::Error),
    #[error("this node runs jobs as plain processes: only paths in the workspace can be cached")]
    OutsideWorkspace,
    #[error("cannot run JavaScript actions, because the job's machine has no {0}; install Node.js there")]
    NoNodejs(&'static str),
}

impl FilesError {
    pub(crate) fn file(action: &'static str, what: impl ToString, source: io::Error) -> Self {
        Self::File { action, what: what.to_string(), source }
    }
}
