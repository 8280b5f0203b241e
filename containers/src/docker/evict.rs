//! Removes images and volumes that this node brought, while they exceed their budget or the engine's disk is low.
//!
//! No removal is forced, so the engine itself refuses to remove what any container uses.

use std::collections::BTreeSet;
use std::path::PathBuf;

use bollard::errors::Error as Bollard;
use bollard::query_parameters as query;

use super::super::Error;
use super::blame::{request_error, status};
use super::images::real_names;
use super::{Engine, NODE, build, ledger, volume_sizes};
use crate::eviction::{self, DiskSpace, Eviction, Item, Kind, Usage};

/// What one check leaves for the next.
#[derive(Debug, Default)]
pub(super) struct Evictor {
    /// Whether the engine was searched for what an earlier process brought.
    has_searched: bool,
    /// Where the engine keeps its data.
    root: Option<PathBuf>,
    volumes: volume_sizes::Schedule,
}

impl Engine {
    /// See [`crate::Beside::evict`].
    pub(super) async fn evict(
        &self,
        needed: &[String],
        removed: &(dyn Fn(Eviction) + Sync),
    ) -> Result<Usage, Error> {
        let mut evictor = self.evictor.lock().await;
        let grace = u64::try_from(self.budget.grace.as_micros()).unwrap_or(u64::MAX);
        // A build needs its base images and earlier stages until it ends, and has no container for most of them.
        let idle_since =
            ledger::now().min(self.builds.oldest_start().unwrap_or(u64::MAX)).saturating_sub(grace);
        let mut disk = self.disk_space(&mut evictor).await?;
        if evictor.has_searched && self.ledger.items().is_empty() {
            return Ok(Usage { bytes: 0, budget: self.budget.limit(disk) });
        }
        let shared = self.update_ledger().await?;
        evictor.has_searched = true;
        self.touch_what_is_in_use(needed).await?;
        // Measuring can take minutes, and a low disk needs no sizes.
        if !disk.is_some_and(|disk| self.budget.is_low(disk)) {
            self.measure_volumes(&mut evictor.volumes).await;
            // Somebody may have started a container meanwhile.
            self.touch_what_is_in_use(needed).await?;
        }
        let mut items = self.ledger.items();
        items.retain(|item| !shared.contains(&item.id));
        let mut bytes = items.iter().map(|item| item.bytes).fold(0, u64::saturating_add);
        for item in eviction::candidates(items, idle_since) {
            let Some(reason) = self.budget.pressure(bytes, disk) else { break };
            let name = match self.remove_item(&item).await {
                Ok(Some(name)) => name,
                Ok(None) => continue,
                Err(error) => {
                    tracing::warn!(id = item.id, %error, "cannot free disk space; trying again later");
                    continue;
                }
            };
            self.ledger.forget(&item);
            bytes = bytes.saturating_sub(item.bytes);
            removed(Eviction { kind: item.kind, name, bytes: item.bytes, reason });
            disk = self.disk_space(&mut evictor).await?;
        }
        self.ledger.save().await;
        Ok(Usage { bytes, budget: self.budget.limit(disk) })
    }

    /// A node that runs in a container does not see the engine's directory. Its own disk is the best guess then.
    async fn disk_space(&self, evictor: &mut Evictor) -> Result<Option<DiskSpace>, Error> {
        if evictor.root.is_none() {
            let about = self.docker.info().await.map_err(|e| request_error("report its settings", &e))?;
            evictor.root = Some(about.docker_root_dir.unwrap_or_default().into());
        }
        let places = [evictor.root.clone(), self.init.parent().map(PathBuf::from)];
        let measure = move || places.iter().flatten().find_map(|place| DiskSpace::measure(place).ok());
        Ok(tokio::task::spawn_blocking(measure).await.unwrap_or_default())
    }

    /// Makes the ledger agree with the engine. Returns the ids of the images that somebody else has tagged.
    async fn update_ledger(&self) -> Result<BTreeSet<String>, Error> {
        let before = self.ledger.items();
        let (mut present, mut shared) = (BTreeSet::new(), BTreeSet::new());
        let images = self.docker.list_images(None::<query::ListImagesOptions>).await;
        for image in images.map_err(|e| request_error("list images", &e))? {
            let tags = real_names(image.repo_tags);
            let built: Vec<_> = tags.iter().filter(|tag| tag.starts_with(build::HOST)).cloned().collect();
            if !built.is_empty() && image.labels.get(NODE) == Some(&self.node.to_string()) {
                self.ledger.add(Kind::Image, &image.id, built);
            }
            self.ledger.set_size(Kind::Image, &image.id, u64::try_from(image.size).unwrap_or(0));
            if tags.iter().any(|tag| !self.ledger.has_tag(&image.id, tag)) {
                shared.insert(image.id.clone());
            }
            present.insert(image.id);
        }
        let volumes =
            self.docker.list_volumes(Some(query::ListVolumesOptions { filters: Some(self.mine()) })).await;
        for volume in volumes.map_err(|e| request_error("list volumes", &e))?.volumes.unwrap_or_default() {
            self.ledger.add(Kind::Volume, &volume.name, []);
            present.insert(volume.name);
        }
        for item in before {
            if !present.contains(&item.id) {
                self.ledger.forget(&item);
            } else if item.used > ledger::now() {
                // The clock was set back.
                self.ledger.touch(item.kind, &item.id);
            }
        }
        Ok(shared)
    }

    /// All containers count, also those of other nodes and of people.
    async fn touch_what_is_in_use(&self, needed: &[String]) -> Result<(), Error> {
        for image in needed.iter().chain(self.images.own()) {
            if let Some(id) = self.images.here(image).await? {
                self.ledger.touch(Kind::Image, &id);
            }
        }
        let all = self
            .docker
            .list_containers(Some(query::ListContainersOptions { all: true, ..Default::default() }));
        for container in all.await.map_err(|e| request_error("list containers", &e))? {
            self.ledger.touch(Kind::Image, &container.image_id.unwrap_or_default());
            for volume in container.mounts.into_iter().flatten().filter_map(|mount| mount.name) {
                self.ledger.touch(Kind::Volume, &volume);
            }
        }
        Ok(())
    }

    /// Returns the item's name, or None if it stays because it is wanted after all.
    async fn remove_item(&self, item: &Item) -> Result<Option<String>, Error> {
        let (mut names, mut digests) = (Vec::new(), Vec::new());
        if item.kind == Kind::Image {
            let Some(image) = self.images.find(&item.id).await? else { return Ok(None) };
            names = real_names(image.repo_tags.unwrap_or_default());
            digests = real_names(image.repo_digests.unwrap_or_default());
            if names.iter().any(|tag| !self.ledger.has_tag(&item.id, tag)) {
                return Ok(None);
            }
        }
        names.extend(digests);
        names.push(item.id.clone());
        // A job that asks for the item from now on waits, and then brings it again.
        let turns: Vec<_> = names.iter().map(|name| self.images.turn(name)).collect();
        let Ok(_mine) = turns.iter().map(|turn| turn.try_lock()).collect::<Result<Vec<_>, _>>() else {
            return Ok(None);
        };
        if self.ledger.last_use(item.kind, &item.id) != Some(item.used) {
            return Ok(None);
        }
        // The engine deletes an image with its last name. It answers when all files are deleted.
        let docker = &self.images.patient;
        for name in &names {
            let removed: Result<(), Bollard> = match item.kind {
                Kind::Image => {
                    docker.remove_image(name, None::<query::RemoveImageOptions>, None).await.map(drop)
                }
                Kind::Volume => docker.remove_volume(name, None::<query::RemoveVolumeOptions>).await,
            };
            match removed {
                // A container uses it, or another image is built on it.
                Err(e) if status(&e) == Some(409) => return Ok(None),
                Err(e) if status(&e) != Some(404) => {
                    return Err(request_error("remove an image or volume", &e));
                }
                _ => {}
            }
        }
        Ok(names.first().cloned())
    }
}
