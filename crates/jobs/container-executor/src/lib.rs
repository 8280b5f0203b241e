//! The executor whose machines are containers on this node. They share directories with the node, so it moves most files
//! by renaming them. It alone knows of mounts, warm containers and the engines of jobs. [`reuse`] has its shortcuts.

// Proving that a future is `Send` takes a step for each type that it holds.
#![recursion_limit = "256"]

mod actions;
mod adopt;
mod artifact_files;
pub mod container_files;
pub mod container_step;
mod control;
mod docker_server;
mod features;
mod files;
pub mod forwards;
pub mod image_materials;
mod images;
mod job_engine;
mod job_image;
mod lifecycle;
mod machine;
mod memory;
pub mod memory_ledger;
mod mounts;
mod node_runtime;
pub mod pinned_images;
mod prepare;
mod prepared;
mod removal;
mod requested_trees;
mod requests;
pub mod reuse;
mod rootless_engine;
mod services;
mod spare_files;
mod spare_recipes;
mod start;
mod upkeep;
mod work_folders;
mod work_link;

use std::path::Path;
use std::sync::Arc;

use containers::{Error, ListedContainer};
use domain::JobId;
use parking_lot::Mutex;

use attempt::node::services::NodeServices;
use attempt::work::Survivor;
pub use machine::ContainerMachine;
use memory_ledger::MemoryLedger;
use pinned_images::PinnedImages;
use prepared::warm::WarmContainers;
use reuse::pulled_images::EngineImages;
use spares::Spares;

pub struct ContainerExecutor {
    node: Arc<NodeServices>,
    pub engine: Arc<dyn containers::ContainerEngine>,
    memory: Mutex<MemoryLedger>,
    pinned_images: PinnedImages,
    spares: Spares,
    warm: WarmContainers,
    engine_images: EngineImages,
}

impl ContainerExecutor {
    pub fn new(node: Arc<NodeServices>, engine: Arc<dyn containers::ContainerEngine>) -> Self {
        let options = &node.options;
        let spares_bytes = options.preparation.spares_bytes;
        Self {
            memory: Mutex::default(),
            pinned_images: PinnedImages::default(),
            spares: Spares::new(&options.attempts, spares_bytes, options.budget, Arc::clone(&node.trash)),
            warm: WarmContainers::new(Arc::clone(&node), Arc::clone(&engine)),
            engine_images: EngineImages::default(),
            engine,
            node,
        }
    }

    /// Returns the path at which the job sees this machine's `directory`, which containers mount at `inside`.
    fn path_in_job(&self, directory: &Path, inside: &str) -> String {
        self.engine.path_in_job(directory, inside).to_string_lossy().into_owned()
    }

    /// Lists the containers that exist, running or not. An attempt may appear several times.
    pub async fn list(&self) -> Result<Vec<Survivor>, Error> {
        let survivor = |ListedContainer { attempt, fence, slot, .. }| Survivor { attempt, fence, slot };
        Ok(self.engine.list().await?.into_iter().map(survivor).collect())
    }

    /// Lists the slots in which something is prepared for a job, the best first.
    pub fn prepared_slots(&self, job: JobId) -> Vec<u16> {
        self.warm.slots_of(job)
    }
}
