//! Looks into images without running them.

use std::collections::HashMap;
use std::io::{self, Read as _};

use bollard::models::{ContainerCreateBody, HostConfig};
use bollard::query_parameters as query;
use futures::TryStreamExt as _;

use super::super::Error;
use super::classify_error::{error_text, request_error, start_error, status};
use super::engine::Engine;
use super::labels::{ATTEMPT, NODE};
use super::registries::split;
use super::responses::parse_leniently;
use crate::sidecar::ImageIdentity;

/// Set by config/runner-image/Dockerfile.
const RUNNER_LABEL: &str = "troupe.runner";

impl Engine {
    pub(super) async fn identify_image(&self, image: &str) -> Result<ImageIdentity, Error> {
        let found = self.images.find(image).await?.ok_or_else(|| Error::ImageGone(image.to_owned()))?;
        // Each repository may have its own digest for the image. A mirror has another host, and may add a prefix.
        let path = |name: &str| split(name).1.split([':', '@']).next().unwrap_or_default().to_owned();
        let pulled = found
            .repo_digests
            .iter()
            .flatten()
            .map(String::as_str)
            .filter(|name| path(name).ends_with(&path(image)));
        let manifest =
            [image].into_iter().chain(pulled).find_map(|name| Some(name.split_once('@')?.1.to_owned()));
        let config = found.config.unwrap_or_default();
        Ok(ImageIdentity {
            id: found.id.unwrap_or_default(),
            manifest,
            user: config.user.unwrap_or_default(),
            is_runner: config.labels.is_some_and(|labels| labels.contains_key(RUNNER_LABEL)),
        })
    }

    /// Returns whether an image contains `path`. Checks run one at a time under a fixed container name, so
    /// each check removes any container left by an interrupted one.
    pub(super) async fn image_has(&self, image: &str, path: &str) -> Result<bool, Error> {
        let id = self.images.inspect(image).await?.id.unwrap_or_default();
        let question = (id, path.to_owned());
        let mut known = self.paths.lock().await;
        if let Some(has) = known.get(&question) {
            return Ok(*has);
        }
        let name = self.create_inspection_container(&question.0).await?;
        let about = query::ContainerArchiveInfoOptions { path: path.to_owned() };
        let found = self.docker.get_container_archive_info(&name, Some(about)).await;
        self.remove(&name).await?;
        let has = match found {
            Ok(_) => true,
            Err(e) if status(&e) == Some(404) => false,
            Err(e) => return Err(request_error("look for a file of the image", &e)),
        };
        known.insert(question, has);
        Ok(has)
    }

    pub(super) async fn read_image_file(&self, image: &str, path: &str) -> Result<Option<String>, Error> {
        let action = "read a file of the image";
        let _one_look_at_a_time = self.paths.lock().await;
        let name = self.create_inspection_container(image).await?;
        let options = query::DownloadFromContainerOptions { path: path.to_owned() };
        let archive =
            self.docker.download_from_container(&name, Some(options)).map_ok(Vec::from).try_concat().await;
        self.remove(&name).await?;
        match archive {
            Ok(archive) => read_first_file(&archive).map_err(|e| Error::Machine { action, why: e.into() }),
            Err(e) if status(&e) == Some(404) => Ok(None),
            Err(e) => Err(request_error(action, &e)),
        }
    }

    /// Returns the container's name. The caller holds the lock of `paths` until it has removed the container.
    async fn create_inspection_container(&self, image: &str) -> Result<String, Error> {
        let name = format!("troupe-{}-look", self.node);
        self.remove(&name).await?;
        let created = self.create_container(Some(&name), self.inspection_container_body(image)).await;
        created.map_err(|e| start_error("create a container to look at its files", &e))?;
        Ok(name)
    }

    /// Reads an image's entrypoint and command from a temporary container. Used when the engine reports no
    /// metadata for the image.
    pub(super) async fn probe_entrypoint_and_cmd(
        &self,
        id: &str,
    ) -> Result<(Option<Vec<String>>, Option<Vec<String>>), Error> {
        let _one_look_at_a_time = self.paths.lock().await;
        let name = format!("troupe-{}-look", self.node);
        self.remove(&name).await?;
        let body = ContainerCreateBody { entrypoint: None, ..self.inspection_container_body(id) };
        match self.create_container(Some(&name), body).await {
            Err(e) if error_text(&e).to_lowercase().contains("no command specified") => {
                return Ok((None, None));
            }
            created => created.map_err(|e| start_error("create a container to look at its command", &e))?,
        };
        let seen = parse_leniently(self.docker.inspect_container(&name, None).await);
        self.remove(&name).await?;
        let config = seen.map_err(|e| request_error("inspect the container", &e))?.config.unwrap_or_default();
        Ok((config.entrypoint, config.cmd))
    }

    pub(super) fn inspection_container_body(&self, image: &str) -> ContainerCreateBody {
        // Containers inherit their image's labels. Clear the attempt label, so that an image cannot pose as
        // an attempt.
        let labels = [(NODE, self.node.to_string()), (ATTEMPT, String::new())];
        ContainerCreateBody {
            image: Some(image.to_owned()),
            // The engine refuses to create a container without a command.
            entrypoint: Some(vec!["/never-started".to_owned()]),
            labels: Some(HashMap::from(labels.map(|(name, text)| (name.to_owned(), text)))),
            host_config: Some(HostConfig { network_mode: Some("none".to_owned()), ..Default::default() }),
            ..Default::default()
        }
    }
}

fn read_first_file(archive: &[u8]) -> io::Result<Option<String>> {
    let mut archive = tar::Archive::new(archive);
    let Some(entry) = archive.entries()?.next() else { return Ok(None) };
    let mut bytes = Vec::new();
    entry?.read_to_end(&mut bytes)?;
    Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
}
