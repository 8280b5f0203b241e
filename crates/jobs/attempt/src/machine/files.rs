//! The file operations of a machine. [`crate::job_files`] builds checkouts, caches, artifacts and actions on them.

use std::io;
use std::path::{Path, PathBuf};

use containers::Error as MachineError;
use domain::{RepoId, Timestamp};
use futures::future::BoxFuture;
use git::{LargeFiles, Sparse, Submodules};
use machines::{SentTree, WriteSummary};
use safe_fs::Folder;
use storage::artifacts::{self, Reader};
use tokio_util::sync::CancellationToken;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::step::StepContext;
use super::workspace::Workspace;
use crate::nodejs::Build;
use storage::hashes::HashError;

pub const MAX_EDITED_BYTES: u64 = 1 << 20;
/// For all test reports of a job together.
pub const REPORT_LIMITS: artifacts::Limits = artifacts::Limits { files: 10_000, bytes: 256 << 20 };

pub struct NewReports {
    pub folder: Folder,
    /// Whether this call has left out files, because they passed [`REPORT_LIMITS`].
    pub is_cut: bool,
}

pub trait MachineFiles: Send + Sync {
    /// Computes `hashFiles`. Blocking.
    fn hash(
        &self,
        workspace: &Workspace,
        patterns: &[String],
        stop: &CancellationToken,
    ) -> Result<String, HashError>;
    /// Reads a file of the workspace. Returns None unless it is a regular file of at most `limit` bytes. Blocking.
    fn read(&self, workspace: &Workspace, path: &Path, limit: u64) -> Option<Vec<u8>>;
    /// Changes a small text file in place. Follows no link. Blocking.
    fn edit(&self, workspace: &Workspace, file: &JobFile, change: &dyn Fn(&mut String)) -> io::Result<()>;
    /// Writes a file into the job's temporary directory, which only `owner` can read. Returns its path in the job.
    fn write_private(
        &self,
        name: String,
        text: String,
        owner: FileOwner,
    ) -> BoxFuture<'_, io::Result<String>>;

    /// Reading fails after `stop` has fired. Returns None if the job runs as plain processes.
    fn archive_reader(&self, clock: FileClock, stop: Option<CancellationToken>) -> Option<ArchiveReader>;
    /// Unpacks a tar archive at the machine's root.
    fn write_archive(&self, write: ArchiveWriter) -> BoxFuture<'_, io::Result<WriteSummary>>;
    /// Returns None if nothing was sent, because the machine shares the directory or has it already.
    fn send_tree(&self, tree: TreeCopy) -> BoxFuture<'_, io::Result<Option<SentTree>>>;
    /// Returns a folder with at least the workspace's XML files that the job has written since this time. Blocking.
    fn new_reports(&self, workspace: &Workspace, since: Timestamp) -> io::Result<NewReports>;
    /// Extracts an artifact into `folder`. `layout` says which folders the job shares with the node.
    fn write_artifact<'a>(
        &'a self,
        step: &'a StepContext,
        layout: artifacts::Layout,
        artifact: Reader,
        folder: PathBuf,
    ) -> BoxFuture<'a, Result<(), FilesError>>;

    /// Returns the build of Node.js that a job from this image needs, or None if the machine has this version already.
    fn missing_runtime<'a>(
        &'a self,
        image: &'a str,
        version: u16,
    ) -> BoxFuture<'a, Result<Option<Build>, FilesError>>;
    /// Gives the running job the Node.js in this directory of the node.
    fn add_runtime(&self, version: u16, runtime: PathBuf) -> BoxFuture<'_, Result<(), FilesError>>;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileOwner {
    Job,
    /// The job's user owns the file, and the job's other users can read it.
    AllOfJob,
    Node,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JobFile {
    InWorkspace(PathBuf),
    /// The name of a file in the temporary directory.
    Temporary(String),
}

/// An [`artifacts::FetchArchive`] that can move to a blocking thread.
pub type ArchiveReader =
    Box<dyn Fn(&Path, &dyn Fn(&Path, bool) -> bool) -> io::Result<Option<Box<dyn io::Read>>> + Send>;

/// Writes a tar archive. It is called again if the link to the machine breaks. Blocking.
pub type ArchiveWriter = Box<dyn FnMut(&mut dyn io::Write) -> io::Result<()> + Send>;

/// Whose clock the times in an archive follow.
#[derive(Debug, Clone, Copy)]
pub enum FileClock {
    Machine,
    Node,
}

/// A directory of the node, and the path at which the job expects it.
pub struct TreeCopy {
    pub from: PathBuf,
    pub to: PathBuf,
    pub mode: CopyMode,
    /// Held until the last write has ended.
    pub write_guard: Option<TaskTrackerToken>,
}

pub enum CopyMode {
    /// Leaves a complete earlier copy alone, because a background step may be using it.
    Once,
    /// Empties the target first.
    NewCheckout,
    /// Keeps untracked files. `removed` lists what only the earlier commit had, children first.
    UpdatedCheckout { removed: Vec<TreeEntry> },
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct TreeEntry {
    /// Relative to the tree.
    pub path: PathBuf,
    pub is_directory: bool,
}

/// A commit that this node has fetched, and how to check it out. [`git::Checkout`] describes the fields.
#[derive(Clone)]
pub struct CheckoutPlan {
    /// Set if the commit is from the run's own repository.
    pub own_repo: Option<RepoId>,
    pub(crate) mirror: PathBuf,
    pub(crate) origin: String,
    pub(crate) config: String,
    pub path: String,
    pub(crate) git_ref: String,
    pub commit: String,
    pub(crate) depth: u32,
    pub(crate) tags: bool,
    pub(crate) sparse: Option<Sparse>,
    pub(crate) submodules: Option<Submodules>,
    pub(crate) large_files: Option<LargeFiles>,
    /// If false, the untracked files of an earlier checkout of the same repository stay.
    pub(crate) removes_untracked: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum FilesError {
    #[error(transparent)]
    Machine(#[from] MachineError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Git(#[from] git::Error),
    #[error(transparent)]
    Artifact(#[from] artifacts::Error),
    #[error(transparent)]
    Cache(#[from] storage::caches::Error),
    #[error("cannot {action} {what}: {source}")]
    File { action: &'static str, what: String, source: io::Error },
    #[error("HOME is {0:?}, which is not an absolute path")]
    RelativeHome(String),
    #[error("/etc/passwd: {0}")]
    Passwd(#[source] io::Error),
    #[error("this node runs jobs as plain processes: only paths in the workspace can be cached")]
    OutsideWorkspace,
    #[error("cannot run JavaScript actions, because the job's machine has no {0}; install Node.js there")]
    NoNodejs(&'static str),
}

impl FilesError {
    pub fn file(action: &'static str, what: impl ToString, source: io::Error) -> Self {
        Self::File { action, what: what.to_string(), source }
    }
}
