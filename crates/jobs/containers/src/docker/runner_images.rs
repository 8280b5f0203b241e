//! Implements [`ImageBuilder`].

use std::collections::HashMap;
use std::time::Duration;

use bollard::query_parameters as query;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt};

use super::DockerEngine;
use super::classify_error::{build_error, request_error};
use super::engine::Engine;
use crate::eviction::Kind;
use crate::runner_images::{Build, ImageBuilder, REPOSITORY};
use crate::sidecar::Bytestream;
use crate::{Error, Freshness, ReadyImage};

/// The engine answers only when it has read or packed gigabytes.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3600);
/// Half the weight of a job with one CPU, so that a refresh does not slow jobs down much.
const CPU_SHARES: i32 = 512;

impl Engine {
    async fn build_runner_image(&self, build: Build, output: &(dyn Fn(&str) + Sync)) -> Result<(), Error> {
        let Build { tag, base, context, mut arguments } = build;
        // Keeps the base from being evicted.
        let _running = self.builds.begin();
        let base = self.images.local_id(&base).await?.ok_or(Error::ImageGone(base))?;
        arguments.insert("BASE".to_owned(), base.clone());
        let options = query::BuildImageOptions {
            dockerfile: "Dockerfile".to_owned(),
            t: Some(tag.clone()),
            nocache: true,
            forcerm: true,
            cpushares: Some(CPU_SHARES),
            networkmode: Some("host".to_owned()),
            buildargs: Some(arguments.into_iter().collect()),
            ..Default::default()
        };
        let body = bollard::body_full(context.into());
        let mut messages = self.images.long_timeout_client.build_image(options, None, Some(body));
        let mut last_step: Option<String> = None;
        while let Some(message) = messages.next().await {
            let text = match message {
                Ok(message) => message.stream.unwrap_or_default(),
                Err(error) => {
                    // The finished steps have no name, and would fill the disk with each try.
                    if let Some(id) = last_step {
                        self.remove_image_unless_used(&id).await;
                    }
                    return Err(build_error(&error));
                }
            };
            output(&text);
            let Some(short_id) = step_image(&text) else { continue };
            let Some(id) = self.images.local_id(short_id).await?.filter(|id| *id != base) else { continue };
            // If the build is interrupted, eviction finds its steps by the last one.
            self.ledger.add(Kind::Image, &id, []);
            self.ledger.add_bases(&id, &[base.clone()].into());
            last_step.replace(id).inspect(|earlier| self.ledger.remove(Kind::Image, earlier));
            self.ledger.save().await;
        }
        let id = self.adopt_runner_image(&tag).await?;
        self.ledger.add_bases(&id, &[base].into());
        Ok(())
    }

    async fn load_runner_image(
        &self,
        tag: &str,
        archive: BoxStream<'static, std::io::Result<Bytes>>,
    ) -> Result<(), Error> {
        let docker = self.docker.clone().with_timeout(TRANSFER_TIMEOUT);
        let options = query::ImportImageOptions { quiet: true, ..Default::default() };
        let messages = docker.import_image_stream(options, archive, None);
        let loaded = messages.try_for_each(|_| async { Ok(()) }).await;
        loaded.map_err(|error| request_error("load the runner image", &error))?;
        self.adopt_runner_image(tag).await.map(drop)
    }

    /// Lets the image count towards this node's disk budget. Returns its id.
    async fn adopt_runner_image(&self, tag: &str) -> Result<String, Error> {
        let id = self.images.local_id(tag).await?.ok_or_else(|| Error::ImageGone(tag.to_owned()))?;
        self.ledger.add(Kind::Image, &id, [tag.to_owned()]);
        self.ledger.save().await;
        Ok(id)
    }

    /// Also removes the image's parents that have no name.
    async fn remove_image_unless_used(&self, image: &str) {
        let docker = &self.images.long_timeout_client;
        if let Err(error) = docker.remove_image(image, None::<query::RemoveImageOptions>, None).await {
            tracing::debug!(image, %error, "cannot remove an image");
        }
    }
}

/// Returns the id in the classic builder's line ` ---> ID`, which follows each step.
fn step_image(line: &str) -> Option<&str> {
    let id = line.strip_prefix(" ---> ")?.trim_end();
    (id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(id)
}

impl ImageBuilder for DockerEngine {
    fn pull_base<'a>(&'a self, image: &'a str) -> BoxFuture<'a, Result<String, Error>> {
        async move {
            let images = &self.engine()?.images;
            // A cluster without the internet builds on a base that was pulled by hand.
            let ReadyImage { name, warning } = images.ensure(image, None, Freshness::Any).await?;
            if let Some(warning) = warning {
                tracing::warn!(warning, "cannot look for a newer base of the runner image");
            }
            Ok(images.inspect(&name).await?.id.unwrap_or_default())
        }
        .boxed()
    }

    fn build<'a>(
        &'a self,
        build: Build,
        output: &'a (dyn Fn(&str) + Sync),
    ) -> BoxFuture<'a, Result<(), Error>> {
        async move { self.engine()?.build_runner_image(build, output).await }.boxed()
    }

    fn tags(&self) -> BoxFuture<'_, Result<Vec<String>, Error>> {
        async move {
            let filters = Some(HashMap::from([("reference".to_owned(), vec![REPOSITORY.to_owned()])]));
            let options = query::ListImagesOptions { filters, ..Default::default() };
            let images = self.engine()?.docker.list_images(Some(options)).await;
            let images = images.map_err(|error| request_error("list images", &error))?;
            Ok(images.into_iter().flat_map(|image| image.repo_tags).collect())
        }
        .boxed()
    }

    fn has<'a>(&'a self, tag: &'a str) -> BoxFuture<'a, Result<bool, Error>> {
        async move {
            let engine = self.engine()?;
            Ok(engine
                .images
                .local_id(tag)
                .await?
                .inspect(|id| engine.ledger.touch(Kind::Image, id))
                .is_some())
        }
        .boxed()
    }

    fn read_file<'a>(&'a self, tag: &'a str, path: &'a str) -> BoxFuture<'a, Result<Option<String>, Error>> {
        async move { self.engine()?.read_image_file(tag, path).await }.boxed()
    }

    fn save(&self, tag: &str) -> Result<Bytestream, Error> {
        let docker = self.engine()?.docker.clone().with_timeout(TRANSFER_TIMEOUT);
        Ok(docker.export_image(tag).map_err(|error| request_error("save the runner image", &error)).boxed())
    }

    fn load<'a>(
        &'a self,
        tag: &'a str,
        archive: BoxStream<'static, std::io::Result<Bytes>>,
    ) -> BoxFuture<'a, Result<(), Error>> {
        async move { self.engine()?.load_runner_image(tag, archive).await }.boxed()
    }

    fn remove_unless_used<'a>(&'a self, tag: &'a str) -> BoxFuture<'a, ()> {
        async move {
            if let Ok(engine) = self.engine() {
                engine.remove_image_unless_used(tag).await;
            }
        }
        .boxed()
    }
}
