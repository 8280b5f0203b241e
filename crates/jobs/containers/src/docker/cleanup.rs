//! Removes all engine objects that belong to a node that will not come back.

use std::time::Duration;

use bollard::errors::Error as Bollard;
use bollard::query_parameters as query;

use super::super::Error;
use super::DockerEngine;
use super::classify_error::{is_in_use, request_error, status};
use super::engine::Engine;
use super::responses::parse_leniently;

/// Why a node's objects could not be removed.
#[derive(Debug, thiserror::Error)]
pub enum RemovalError {
    #[error(transparent)]
    Engine(#[from] Error),
    #[error("timed out after {} s waiting for the engine to {step}", limit.as_secs())]
    Stalled { step: String, limit: Duration },
}

impl DockerEngine {
    /// Removes this node's containers, networks, volumes and built images, and lists what it found. Objects
    /// in use are not removed, so call this until the list is empty. `step_limit` holds for each list and each object.
    ///
    /// # Errors
    /// Fails if the engine cannot list or remove an object, or takes too long for it.
    pub async fn remove_all(&self, step_limit: Duration) -> Result<Vec<String>, RemovalError> {
        let mut removal = Removal { engine: self.engine()?, step_limit, found: Vec::new() };
        removal.remove_helpers().await?;
        removal.remove_containers().await?;
        removal.remove_networks().await?;
        removal.remove_volumes().await?;
        removal.remove_images().await?;
        Ok(removal.found)
    }
}

/// One pass over a node's objects.
struct Removal<'a> {
    engine: &'a Engine,
    step_limit: Duration,
    found: Vec<String>,
}

impl Removal<'_> {
    async fn in_time<T>(&self, step: &str, work: impl Future<Output = T>) -> Result<T, RemovalError> {
        let stalled = |_| RemovalError::Stalled { step: step.to_owned(), limit: self.step_limit };
        tokio::time::timeout(self.step_limit, work).await.map_err(stalled)
    }

    async fn list<T>(
        &self,
        action: &'static str,
        request: impl Future<Output = Result<T, Bollard>>,
    ) -> Result<T, RemovalError> {
        Ok(self.in_time(action, request).await?.map_err(|e| request_error(action, &e))?)
    }

    async fn remove(
        &mut self,
        object: String,
        work: impl Future<Output = Result<(), Error>>,
    ) -> Result<(), RemovalError> {
        self.in_time(&format!("remove {object}"), work).await??;
        self.found.push(object);
        Ok(())
    }

    async fn remove_helpers(&self) -> Result<(), RemovalError> {
        // The groups' helper needs the init, which a node of another release has installed under another name.
        if self.engine.init.exists()
            && let Err(error) = self.remove_memory_groups().await
        {
            tracing::warn!(%error, "cannot remove the control groups of jobs");
        }
        // This container has no label.
        let name = self.engine.firewall_helper_name();
        let work = self.engine.remove_interrupted_helper(&name);
        Ok(self.in_time(&format!("remove the container {name}"), work).await??)
    }

    async fn remove_memory_groups(&self) -> Result<(), RemovalError> {
        for attempt in self.in_time("inspect containers", self.engine.attempts_with_groups()).await?? {
            let work = Box::pin(self.engine.remove_memory_group(attempt));
            self.in_time("remove the control group of a job", work).await??;
        }
        Ok(())
    }

    async fn remove_containers(&mut self) -> Result<(), RemovalError> {
        let engine = self.engine;
        let options = query::ListContainersOptions {
            all: true,
            filters: Some(engine.node_label_filter()),
            ..Default::default()
        };
        let request = async { parse_leniently(engine.docker.list_containers(Some(options)).await) };
        for id in self.list("list containers", request).await?.into_iter().filter_map(|c| c.id) {
            self.remove(format!("the container {id}"), engine.remove(&id)).await?;
        }
        Ok(())
    }

    async fn remove_networks(&mut self) -> Result<(), RemovalError> {
        let engine = self.engine;
        let options = query::ListNetworksOptions { filters: Some(engine.node_label_filter()) };
        let all = self.list("list networks", engine.docker.list_networks(Some(options))).await?;
        for name in all.into_iter().filter_map(|n| n.name) {
            let work = async {
                engine.disconnect_stale_endpoints(&name).await?;
                ignore_missing_or_in_use(engine.docker.remove_network(&name).await, "remove the network")
            };
            self.remove(format!("the network {name}"), work).await?;
        }
        Ok(())
    }

    async fn remove_volumes(&mut self) -> Result<(), RemovalError> {
        let engine = self.engine;
        let options = query::ListVolumesOptions { filters: Some(engine.node_label_filter()) };
        let all = self.list("list volumes", engine.docker.list_volumes(Some(options))).await?.volumes;
        for name in all.unwrap_or_default().into_iter().map(|volume| volume.name) {
            let work = async {
                let removed = engine.docker.remove_volume(&name, None::<query::RemoveVolumeOptions>).await;
                ignore_missing_or_in_use(removed, "remove a volume")
            };
            self.remove(format!("the volume {name}"), work).await?;
        }
        Ok(())
    }

    async fn remove_images(&mut self) -> Result<(), RemovalError> {
        let engine = self.engine;
        let mut names = self.in_time("list images", engine.stage_ids()).await??;
        names.extend(self.in_time("list images", engine.built_image_names()).await??);
        for name in names {
            let work = async {
                let options = None::<query::RemoveImageOptions>;
                let removed = engine.docker.remove_image(&name, options, None).await;
                ignore_missing_or_in_use(removed.map(drop), "remove an image")
            };
            self.remove(format!("the image {name}"), work).await?;
        }
        Ok(())
    }
}

/// Ignores errors that say the object is gone or still in use.
fn ignore_missing_or_in_use(done: Result<(), Bollard>, action: &'static str) -> Result<(), Error> {
    match done {
        Err(e) if status(&e) != Some(404) && !is_in_use(&e) => Err(request_error(action, &e)),
        _ => Ok(()),
    }
}
