//! Removes all engine objects that belong to a node that will not come back.

use bollard::errors::Error as Bollard;
use bollard::query_parameters as query;

use super::super::Error;
use super::DockerEngine;
use super::classify_error::{is_in_use, request_error, status};
use super::engine::Engine;
use super::responses::parse_leniently;

impl DockerEngine {
    /// Removes this node's containers, networks, volumes and built images, and lists what it found. Objects
    /// in use are not removed, so call this until the list is empty.
    ///
    /// # Errors
    /// Returns [`Error::Unreachable`] if the engine cannot list or remove an object.
    pub async fn remove_all(&self) -> Result<Vec<String>, Error> {
        self.engine()?.remove_all().await
    }
}

impl Engine {
    async fn remove_all(&self) -> Result<Vec<String>, Error> {
        // The helper needs the init, which a node of another release has installed under another name.
        if self.init.exists()
            && let Err(error) = self.remove_memory_groups().await
        {
            tracing::warn!(%error, "cannot remove the control groups of jobs");
        }
        // This container has no label.
        self.remove_interrupted_helper(&self.firewall_helper_name()).await?;
        let mut removed_objects = Vec::new();
        let options = query::ListContainersOptions {
            all: true,
            filters: Some(self.node_label_filter()),
            ..Default::default()
        };
        let all = parse_leniently(self.docker.list_containers(Some(options)).await);
        for id in all.map_err(|e| request_error("list containers", &e))?.into_iter().filter_map(|c| c.id) {
            self.remove(&id).await?;
            removed_objects.push(format!("the container {id}"));
        }
        let options = query::ListNetworksOptions { filters: Some(self.node_label_filter()) };
        let all = self.docker.list_networks(Some(options)).await;
        for name in all.map_err(|e| request_error("list networks", &e))?.into_iter().filter_map(|n| n.name) {
            self.disconnect_stale_endpoints(&name).await?;
            ignore_missing_or_in_use(self.docker.remove_network(&name).await, "remove the network")?;
            removed_objects.push(format!("the network {name}"));
        }
        let options = query::ListVolumesOptions { filters: Some(self.node_label_filter()) };
        let all = self.docker.list_volumes(Some(options)).await;
        let all = all.map_err(|e| request_error("list volumes", &e))?.volumes;
        for name in all.unwrap_or_default().into_iter().map(|volume| volume.name) {
            let removed = self.docker.remove_volume(&name, None::<query::RemoveVolumeOptions>).await;
            ignore_missing_or_in_use(removed, "remove a volume")?;
            removed_objects.push(format!("the volume {name}"));
        }
        for name in self.built_image_names().await? {
            let removed = self.docker.remove_image(&name, None::<query::RemoveImageOptions>, None).await;
            ignore_missing_or_in_use(removed.map(drop), "remove an image")?;
            removed_objects.push(format!("the image {name}"));
        }
        Ok(removed_objects)
    }
}

/// Ignores errors that say the object is gone or still in use.
fn ignore_missing_or_in_use(done: Result<(), Bollard>, action: &'static str) -> Result<(), Error> {
    match done {
        Err(e) if status(&e) != Some(404) && !is_in_use(&e) => Err(request_error(action, &e)),
        _ => Ok(()),
    }
}
