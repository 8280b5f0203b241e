//! Actions that the node itself runs for a job, and steps with a container of their own.
//!
//! Must not depend on when a step runs, or on what happens to its result.

pub(super) mod artifacts;
mod cache;
mod checkout;
mod credentials;
mod docker;
mod download;
mod fork_guard;
mod inputs;
mod inside;
mod upload;

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;

use domain::{Artifact, AttemptId, Event, Fence, Native, Repo, RepoId, Resources};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio_util::task::task_tracker::TaskTrackerToken;
use workflow::steps::{Args, Image};

use super::Parts;
use super::control::Directories;
use super::size::Size;
use super::workspace::Workspace;
use containers::{Lease, Mount};
use storage::logs::Stream;

pub(super) use checkout::OBJECTS;
pub(super) use docker::{GITHUB_HOME, GITHUB_WORKSPACE, home};

/// Evaluated inputs of an action, by name.
pub(super) type Inputs = BTreeMap<String, String>;

/// Everything that an action can use.
#[derive(Clone)]
pub(super) struct NativeContext {
    pub(super) parts: Arc<Parts>,
    pub(super) attempt: AttemptId,
    pub(super) fence: Fence,
    pub(super) slot: u16,
    pub(super) lease: Lease,
    /// Resources of the job's own container.
    pub(super) resources: Resources,
    pub(super) cpu_weight_millis: Option<u32>,
    /// That of the whole job.
    pub(super) size: Size,
    pub(super) workspace: Workspace,
    pub(super) repo: Option<(RepoId, Repo)>,
    pub(super) event: Arc<Event>,
    pub(super) directories: Directories,
    /// The socket of the job's own Docker engine.
    pub(super) engine: Option<Mount>,
    /// The git objects that checkouts share with the mirror.
    pub(super) objects: Option<Mount>,
    /// Number of the order, unique in the attempt.
    pub(super) order: u32,
    /// The step's environment, including the variables that no step can change.
    pub(super) env: Vec<(String, String)>,
    /// Loose files that earlier steps of this attempt uploaded.
    pub(super) uploaded: Vec<Artifact>,
    pub(super) lines: Lines,
    /// Held while anything is written into the workspace, even after this future was dropped.
    pub(super) writing: TaskTrackerToken,
}

impl NativeContext {
    /// The job's user and group on this machine. None if that is this process's user.
    async fn owner(&self) -> std::io::Result<Option<(u32, u32)>> {
        let spool = tokio::fs::symlink_metadata(&self.directories.spool).await?;
        Ok((spool.uid() != rustix::process::geteuid().as_raw()).then(|| (spool.uid(), spool.gid())))
    }
}

pub(super) type Line = (Stream, Vec<u8>);

#[derive(Debug, Clone)]
pub(super) struct Lines(pub(super) mpsc::Sender<Line>);

impl Lines {
    pub(super) async fn say(&self, line: &str) {
        self.output(Stream::Stdout, format!("{line}\n").into_bytes()).await;
    }

    /// Adds a warning, which also becomes an annotation of the job.
    pub(super) async fn warn(&self, line: &str) {
        let escaped = line.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A");
        self.say(&format!("::warning::{escaped}")).await;
    }

    /// Adds output. Secrets in it are masked and workflow commands take effect.
    pub(super) async fn output(&self, stream: Stream, bytes: Vec<u8>) {
        // Sending fails when the attempt is over, and then nobody needs the output.
        let _unheard = self.0.send((stream, bytes)).await;
    }
}

/// The result of an action.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NativeDone {
    pub(super) outputs: BTreeMap<String, String>,
    /// Work for the end of the job.
    pub(super) post: Option<Post>,
    /// Loose files of an upload, reported with the end of the attempt.
    pub(super) artifacts: Vec<Artifact>,
}

/// Work of an action at the end of the job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Post {
    /// Only if the job succeeded.
    pub(super) on_success: bool,
    /// Input for that work.
    pub(super) state: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DockerDone {
    pub(super) exit_code: i32,
    /// What the step wrote into the files of [`init::wire::FILES`], in that order.
    pub(super) files: [Vec<u8>; 5],
    /// Has a bit for each of these files that is too large or could not be read.
    pub(super) bad_files: u8,
}

/// Runs an action. The error is a message for the person who pushed.
pub(super) async fn run(
    ctx: &NativeContext,
    (what, version): (Native, u16),
    with: &Inputs,
) -> Result<NativeDone, String> {
    let respell = |(name, value): (&String, &String)| {
        (
            name.clone(),
            if name.eq_ignore_ascii_case("path") { ctx.workspace.respelled(value) } else { value.clone() },
        )
    };
    let with = &with.iter().map(respell).collect();
    match what {
        Native::Checkout => checkout::run(ctx, with).await,
        Native::Cache => cache::run(ctx, with).await,
        Native::CacheRestore => cache::restore(ctx, with).await,
        Native::CacheSave => cache::save(ctx, with).await,
        Native::UploadArtifact => upload::run(ctx, version, with).await,
        Native::DownloadArtifact => download::run(ctx, version, with).await,
    }
}

/// Runs an action's work at the end of the job. `state` comes from its [`Post`].
pub(super) async fn post(
    ctx: &NativeContext,
    what: Native,
    with: &Inputs,
    state: &str,
) -> Result<NativeDone, String> {
    match what {
        Native::Cache => cache::post(ctx, with, state).await,
        _ => Ok(NativeDone::default()),
    }
}

/// The image in `docker://IMAGE`.
pub(super) fn image_of(uses: &str) -> &str {
    uses.strip_prefix("docker://").unwrap_or(uses)
}

/// Runs a container step. The image is pulled with these credentials. The error is a message for people.
pub(super) async fn container(
    ctx: &NativeContext,
    image: (Image, Option<(String, String)>),
    command: (String, Args),
    with: &Inputs,
) -> Result<DockerDone, String> {
    docker::run(ctx, image, command, with).await
}
