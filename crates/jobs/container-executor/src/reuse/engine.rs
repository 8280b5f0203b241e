//! The shortcuts that go into a job's Docker engine.

use std::sync::Arc;

use attempt::attempt_state::RunningAttempt;
use attempt::error::AttemptError;
use containers::{ContainerId, ContainerRole};
use job_protocol::docker_wire::LargeLayer;
use shortcuts::JobShortcuts;

use super::driver;
use super::layers::Layers;
use super::pulled_images::PulledImages;
use crate::ContainerExecutor;

/// Outlives the preparation of the job, because a rootless engine starts only when the job first uses it.
#[derive(Clone)]
pub(crate) struct EngineReuse {
    job: JobShortcuts,
    layers: Option<Layers>,
    images: Option<PulledImages>,
}

/// What an engine has reported when its job ended.
#[derive(Default)]
pub(crate) struct EngineWork {
    /// Empty unless the job has succeeded.
    pub(crate) pulled: Vec<String>,
    pub(crate) large_layers: Vec<LargeLayer>,
    pub(crate) has_archived_layers: bool,
}

impl EngineReuse {
    pub(crate) fn new(executor: &Arc<ContainerExecutor>, running: &RunningAttempt) -> Self {
        Self {
            job: running.shortcuts.clone(),
            layers: Layers::new(executor, running),
            images: PulledImages::new(executor, running),
        }
    }

    /// Returns the size limit for the engine's archive of layers. It is 0 if the job saves none, and None if the job has no
    /// caches at all.
    pub(crate) fn max_layer_bytes(&self) -> Option<u64> {
        let layers = self.layers.as_ref()?;
        let denial = driver::denial::<Layers>(&self.job);
        Some(
            driver::stamp_for_keeping::<Layers>(&self.job).map_or(0, |stamp| layers.max_bytes(stamp, denial)),
        )
    }

    /// `has_own_root` says whether the node can rename trees into the engine's root directory. Returns a line for the log.
    pub(crate) async fn before_start(&self, has_own_root: bool) -> Result<Option<String>, AttemptError> {
        let Some(layers) = self.layers.clone() else { return Ok(None) };
        layers.allow_large_layers().await;
        Box::pin(driver::take(&mut layers.lending(has_own_root), &self.job)).await
    }

    /// Returns a line for the log.
    pub(crate) async fn after_start(
        &self,
        engine: &ContainerId,
        role: &ContainerRole,
    ) -> Result<Option<String>, AttemptError> {
        let Some(images) = self.images.clone() else { return Ok(None) };
        driver::take(&mut images.into_engine(engine, role), &self.job).await
    }

    /// Returns lines for the log. The processes of the job's containers must have ended.
    pub(crate) async fn collect(mut self, work: EngineWork) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some(layers) = &mut self.layers {
            if work.has_archived_layers {
                lines.extend(Box::pin(driver::keep(layers, &self.job, work.large_layers.clone())).await);
            }
            layers.take_back(&work.large_layers).await;
        }
        if let Some(images) = &mut self.images {
            lines.extend(driver::keep(images, &self.job, work.pulled).await);
        }
        lines
    }
}
