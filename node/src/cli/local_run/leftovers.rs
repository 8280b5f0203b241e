//! Removes the containers, networks, volumes and directory of a local run's node.

use std::path::PathBuf;
use std::time::Duration;

use common::Backoff;
use containers::{DockerEngine, RemovalError};
use domain::NodeId;
use raft_store::disk::LocalDisk;
use safe_fs::remove_tree;

use super::abandoned;
use super::node_error::Error;
use crate::cli::interrupts::Interrupts;
use crate::cli::{Failure, output};
use crate::config::Executor;

/// How long the engine may take for one object. The whole cleanup has no limit, because a busy engine is slow but
/// gets there.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// After this time, the user learns why the command has not ended, and can end it.
const SLOW_CLEANUP: Duration = Duration::from_secs(10);
/// The pauses add up to 11 s.
const RETRY_DELAYS: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
const MAX_RETRIES: u32 = 9;
/// The time between two checks that find nothing in Docker. One check is not enough: a container that the node
/// requested just before stopping can appear late.
const RECHECK_DELAY: Duration = Duration::from_millis(100);

/// The resources to clean up after a local node: its directory and its Docker objects.
pub struct Leftovers {
    node: NodeId,
    engine: Option<DockerEngine>,
    dir: PathBuf,
}

/// Why the leftovers are not removed.
#[derive(Debug, thiserror::Error)]
enum CleanupError {
    #[error(transparent)]
    Engine(RemovalError),
    #[error("the engine still had {}", objects.join(", "))]
    StillThere { objects: Vec<String> },
    #[error(transparent)]
    Directory(std::io::Error),
    #[error("interrupted")]
    Interrupted,
}

impl Leftovers {
    pub fn new(node: NodeId, dir: PathBuf, executor: &Executor) -> Result<Self, Error> {
        let engine = match executor {
            Executor::Fake => None,
            Executor::Docker => {
                let engine = DockerEngine::connect(node, init_binary::path(&dir.join(abandoned::DATA_DIR)));
                Some(engine.map_err(|source| Error::Engine { source })?)
            }
        };
        Ok(Self { node, engine, dir })
    }

    /// Identifies a killed run's resources from the node id that is stored in its directory.
    pub fn from_dir(dir: PathBuf, executor: &Executor) -> Result<Self, Failure> {
        let node = raft_store::identity::load_or_create(&LocalDisk, &dir.join(abandoned::DATA_DIR));
        Ok(Self::new(node.map_err(crate::server::Error::from)?, dir, executor)?)
    }

    /// Returns None with the fake executor.
    pub fn engine(&self) -> Option<&DockerEngine> {
        self.engine.as_ref()
    }

    /// Removes containers, networks, volumes and the directory. Only a slow cleanup can be interrupted, so that
    /// pressing Ctrl-C once too often leaves nothing behind.
    pub async fn remove(&self, interrupts: &Interrupts) -> Result<(), Error> {
        let given_up = async {
            tokio::time::sleep(SLOW_CLEANUP).await;
            let next = interrupts.count() + 1;
            output::notice("still cleaning up; interrupt to leave the rest to the next run");
            interrupts.wait_for(next).await;
        };
        let removed = tokio::select! {
            removed = self.remove_with_retries() => removed,
            () = given_up => Err(CleanupError::Interrupted),
        };
        removed.map_err(|error| Error::CleanupFailed {
            node: self.node,
            dir: self.dir.clone(),
            source: error.into(),
        })
    }

    /// Another process may be removing the same objects, or still writing.
    async fn remove_with_retries(&self) -> Result<(), CleanupError> {
        for retry in 0..MAX_RETRIES {
            match self.try_to_remove().await {
                ended @ (Ok(()) | Err(CleanupError::Engine(RemovalError::Stalled { .. }))) => return ended,
                Err(_) => tokio::time::sleep(RETRY_DELAYS.delay(retry)).await,
            }
        }
        self.try_to_remove().await
    }

    async fn try_to_remove(&self) -> Result<(), CleanupError> {
        if let Some(engine) = &self.engine {
            remove_objects(engine).await?;
            tokio::time::sleep(RECHECK_DELAY).await;
            remove_objects(engine).await?;
        }
        // Remove the directory last: a later cleanup needs its node id to find the containers. This step has no
        // timeout, because deleting a large build is slow.
        let dir = self.dir.clone();
        // `std::fs::remove_dir_all` fails on the very deep or unreadable directories that jobs can leave.
        let removed = tokio::task::spawn_blocking(move || remove_tree(&dir));
        let removed = removed.await.unwrap_or_else(|join| Err(std::io::Error::other(join)));
        removed.map_err(CleanupError::Directory)
    }
}

/// Fails if the engine still had any object, so that the caller checks again.
async fn remove_objects(engine: &DockerEngine) -> Result<(), CleanupError> {
    let objects = Box::pin(engine.remove_all(STEP_TIMEOUT)).await.map_err(CleanupError::Engine)?;
    if objects.is_empty() { Ok(()) } else { Err(CleanupError::StillThere { objects }) }
}
