//! The executor whose machines are containers on this node. They share directories with the node, so it moves most files
//! by renaming them. It alone knows of mounts, snapshots, warm containers and the engines of jobs.

mod actions;
mod artifact_files;
mod container_files;
mod container_step;
mod docker_server;
mod files;
mod forwards;
mod image_materials;
mod images;
mod job_engine;
mod job_image;
mod layers;
mod machine;
mod memory;
mod memory_ledger;
mod mounts;
mod node_runtime;
mod prepared;
mod removal;
mod requests;
mod rootless_engine;
mod services;
mod snapshot_build;
mod snapshot_error;
mod snapshot_files;
mod snapshot_lookup;
mod spare_files;
mod spare_recipes;
mod start;
mod work_folders;
mod work_link;

use std::path::Path;
use std::sync::Arc;

use common::tasks::Task;
use containers::{Error, ListedContainer};
use domain::{JobId, RepoId};
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use crate::node::services::NodeServices;
use crate::work::Survivor;
use images::PinnedImages;
pub(crate) use machine::ContainerMachine;
use prepared::engine_images::EngineImages;
use prepared::spares::Spares;
use prepared::warm::WarmContainers;

pub(crate) struct ContainerExecutor {
    node: Arc<NodeServices>,
    pub(crate) engine: Arc<dyn containers::ContainerEngine>,
    memory: memory::SharedLedger,
    pinned_images: PinnedImages,
    spares: Spares,
    warm: WarmContainers,
    engine_images: EngineImages,
}

impl ContainerExecutor {
    pub(crate) fn new(node: Arc<NodeServices>, engine: Arc<dyn containers::ContainerEngine>) -> Self {
        let options = &node.options;
        let spares_bytes = options.preparation.spares_bytes;
        Self {
            memory: memory::SharedLedger::default(),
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
    pub(crate) async fn list(&self) -> Result<Vec<Survivor>, Error> {
        let survivor = |ListedContainer { attempt, fence, slot, .. }| Survivor { attempt, fence, slot };
        Ok(self.engine.list().await?.into_iter().map(survivor).collect())
    }

    /// Removes the volumes of the repositories for which `is_used` returns false.
    pub(crate) fn forget_repositories<'a>(
        &'a self,
        is_used: &'a (dyn Fn(RepoId) -> bool + Sync),
    ) -> BoxFuture<'a, Result<(), Error>> {
        match self.engine.sidecars() {
            Some(sidecars) => sidecars.forget_volumes(is_used),
            None => std::future::ready(Ok(())).boxed(),
        }
    }

    /// Deletes what exceeds the disk budget. Never returns.
    pub(crate) fn keep_within_budget(&self) -> BoxFuture<'_, ()> {
        images::keep_within_budget(&*self.engine, &self.pinned_images, &self.node).boxed()
    }

    /// Lists the slots in which something is prepared for a job, the best first.
    pub(crate) fn prepared_slots(&self, job: JobId) -> Vec<u16> {
        self.warm.slots_of(job)
    }

    /// Prepares for the jobs that are likely to come, until `stop` fires.
    pub(crate) fn keep_prepared(self: Arc<Self>, stop: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let activity = &self.node.activity;
            let spares = self.spares.keep_prepared(activity, |recipe, to| {
                let tasks = self.node.tasks();
                spare_recipes::prepare(&self, recipe, to)
                    .inspect(move |prepared| tasks.record_for(Task::Preparation, "spares", prepared))
            });
            tokio::join!(stop.run_until_cancelled(spares), self.warm.keep_started(&stop));
        })
    }
}
