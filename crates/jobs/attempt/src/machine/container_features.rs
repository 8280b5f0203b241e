//! What only a machine of containers offers: container steps, spares and snapshots.

use std::io;
use std::sync::Arc;

use containers::sidecar::ContainerNames;
use containers::{ContainerEngine, ContainerRole, Error as MachineError};
use domain::{Blob, RepoId};
use futures::future::BoxFuture;
use git::{Checkout, Remains};
use job_services::{Tree, TreePlace};
use safe_fs::Folder;
use serde::{Deserialize, Serialize};
use storage::caches::{LocalFolders, Paths, Root};
use workflow::steps::{Args, Image};

use super::files::{CheckoutPlan, FilesError};
use super::step::{RawInputs, StepContext};
use crate::node::devices::DeviceError;

/// Returns the names of the attempt's container with this role.
pub type NameLookup<'a> = Box<dyn Fn(&ContainerRole) -> ContainerNames + 'a>;

pub trait ContainerFeatures: Send + Sync {
    fn engine(&self) -> Arc<dyn ContainerEngine>;
    /// Call before the job's paths are taken from [`super::Machine::layout`].
    fn choose_temp_path(&self, github_folder: Option<&str>);
    /// Returns None if this node runs jobs as plain processes.
    fn names(&self, slot: u16) -> Option<NameLookup<'_>>;
    /// Returns the ids of the job's user, for files that the node writes before the init has started.
    fn expected_owner(&self) -> Option<(u32, u32)>;
    /// Returns what the job had in use when it lost the memory that it had borrowed. None if it has lost none.
    fn reclaimed_memory_mib(&self) -> Option<u32>;
    /// Returns a step's home directory without a trailing slash, or None if this node runs jobs as plain processes.
    fn home<'a>(&'a self, step: &'a StepContext) -> BoxFuture<'a, Result<Option<String>, FilesError>>;

    /// Runs a step in a container of its own, or follows it again after a restart of this node.
    fn run_step<'a>(
        &'a self,
        context: &'a StepContext,
        step: ContainerStep,
    ) -> BoxFuture<'a, Result<ContainerStepOutput, ContainerStepError>>;
    /// Removes the container of a step. Call after its result is stored, or the step could run twice.
    fn remove_step(&self, order: u32) -> BoxFuture<'_, Result<(), MachineError>>;

    /// Lets a checkout be renamed into the container. One of the run's own repository also starts from a spare.
    fn speed_up_checkout<'a>(
        &'a self,
        step: &'a StepContext,
        own_repo: Option<RepoId>,
        checkout: &'a mut Checkout,
    ) -> BoxFuture<'a, ()>;
    /// Keeps what remains of a checkout of the run's own repository, so that later jobs can start from it.
    fn keep_checkout<'a>(
        &'a self,
        step: &'a StepContext,
        plan: &'a CheckoutPlan,
        remains: Remains,
    ) -> BoxFuture<'a, ()>;

    /// Returns the folder for a cache's files outside the workspace, if the node can open it. Blocking.
    fn folder_for_cache(&self, root: Root, home: &str, paths: &Paths) -> Option<Folder>;
    /// Moves an unpacked cache to its folders. Returns false if it is quicker to unpack it there.
    fn restore_spare_cache<'a>(
        &'a self,
        step: &'a StepContext,
        cache: &'a PlacedCache,
        is_exact: bool,
    ) -> BoxFuture<'a, io::Result<bool>>;
    /// Notes that later jobs are likely to restore this cache.
    fn expect_cache(&self, step: &StepContext, cache: &PlacedCache);
    /// Moves a tool or a kept directory into the container, at the request of its init.
    fn lend_tree(&self, tree: Tree, place: TreePlace) -> BoxFuture<'_, io::Result<()>>;
    /// Puts the files in place that the steps of a reused set-up would have made.
    fn restore_setup<'a>(&'a self, step: &'a StepContext) -> BoxFuture<'a, io::Result<()>>;
}

/// A cache, and those of its folders in the job that the node can open.
#[derive(Clone)]
pub struct PlacedCache {
    pub blob: Blob,
    pub paths: Arc<Paths>,
    pub folders: LocalFolders,
    /// The job's home directory, if the cache has files outside the workspace.
    pub home: String,
}

/// A step with `uses: docker://IMAGE`, or an action with a Dockerfile.
pub struct ContainerStep {
    pub image: Image,
    /// The user and password for the image's registry.
    pub credentials: Option<(String, String)>,
    pub entrypoint: String,
    pub args: Args,
    pub with: RawInputs,
}

/// The replay log stores this, so do not reorder its fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerStepOutput {
    pub exit_code: i32,
    /// What the step wrote into the files of [`job_protocol::wire::COMMAND_FILES`], in that order.
    pub files: [Vec<u8>; 5],
    /// A bit mask of the entries in `files` that were too large or unreadable.
    pub bad_files: u8,
}

#[derive(Debug, thiserror::Error)]
pub enum ContainerStepError {
    #[error("this node runs jobs as plain processes, so it cannot run container steps")]
    NoContainers,
    #[error(
        "cannot share the workspace with this container, because the commit's version of the action has none; put the \
         changed action into a folder that the commit lacks"
    )]
    Unexpected,
    /// Holds the name of the machine's system.
    #[error("this step needs a node with Docker, but the job runs directly on a machine with {0}")]
    OtherMachine(&'static str),
    #[error("the job has too many steps")]
    TooManySteps,
    #[error("cannot build the image of {dockerfile}: {source}")]
    Build { dockerfile: String, source: MachineError },
    #[error(transparent)]
    Device(#[from] DeviceError),
    #[error(transparent)]
    Machine(#[from] MachineError),
    #[error(transparent)]
    Files(#[from] FilesError),
}
