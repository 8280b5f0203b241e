//! Removes images and volumes that this node created when they exceed their budget or the engine's disk is
//! low on space.
//!
//! Removals are never forced, so the engine refuses to remove anything that a container uses.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use bollard::errors::Error as Bollard;
use bollard::query_parameters as query;
use common::tasks::{Task, TaskBoard};
use container_options::Volume;
use domain::{RepoId, VolumeSet};

use super::super::Error;
use super::build::is_attempt_tag;
use super::classify_error::{is_in_use, request_error, status};
use super::engine::Engine;
use super::images::{image_names, real_names};
use super::labels::{NODE, REPO};
use super::registries::BUILT_IMAGE_PREFIX;
use super::responses::parse_leniently;
use super::{body, ledger};
use crate::eviction::{self, DiskSpace, Eviction, EvictionPass, Item, Kind, Usage};
use crate::prepared::SNAPSHOT_IMAGE_PREFIX;

/// The ids of the items that do not simply wait their turn.
#[derive(Default)]
struct Exceptions {
    /// Kept volumes, and images that have a name this node did not give them.
    exempt: BTreeSet<String>,
    /// Built images that no later job asks for by name.
    spent: BTreeSet<String>,
}

impl Engine {
    pub(super) async fn evict(&self, pass: EvictionPass<'_>) -> Result<Usage, Error> {
        let EvictionPass { needed_images: needed, keeps_volumes, mirror_bytes, removed, tasks } = pass;
        let mut evictor = self.evictor.lock().await;
        let grace = u64::try_from(self.budget.grace.as_micros()).unwrap_or(u64::MAX);
        // Keep everything used since the oldest running build began. A build needs its base images and
        // earlier stages, and no container protects most of them.
        let idle_since =
            ledger::now().min(self.builds.oldest_start().unwrap_or(u64::MAX)).saturating_sub(grace);
        let mut disk = self.disk_space().await?;
        if evictor.has_searched && self.ledger.items().is_empty() {
            self.save_ledger(tasks).await;
            return Ok(Usage { bytes: 0, budget: self.budget.limit(disk) });
        }
        let Exceptions { exempt, spent } = self.update_ledger(keeps_volumes).await?;
        evictor.has_searched = true;
        self.touch_used_items(needed).await?;
        // Measuring volumes can take minutes. Skip it when disk space is low, because eviction is needed
        // regardless of size.
        if !disk.is_some_and(|disk| self.budget.is_low(disk)) {
            self.measure_volumes(&mut evictor.volumes, tasks).await;
            // Somebody may have started a container meanwhile.
            self.touch_used_items(needed).await?;
        }
        let mut items = self.ledger.items();
        items.retain(|item| !exempt.contains(&item.id));
        let mut bytes = items.iter().map(|item| item.bytes).fold(0, u64::saturating_add);
        for item in eviction::candidates(items, idle_since, &spent) {
            let used = eviction::shared_usage(bytes, mirror_bytes, self.budget.limit(disk));
            let Some(reason) = self.budget.pressure(used, disk) else { break };
            let removal = self.remove_item(&item).await;
            tasks.record_for(Task::Eviction, &item.id, &removal);
            let Ok(Some(name)) = removal else { continue };
            self.ledger.forget(&item);
            bytes = bytes.saturating_sub(item.bytes);
            removed(Eviction { kind: item.kind, name, bytes: item.bytes, reason });
            disk = self.disk_space().await?;
        }
        self.save_ledger(tasks).await;
        Ok(Usage { bytes, budget: self.budget.limit(disk) })
    }

    async fn save_ledger(&self, tasks: &TaskBoard) {
        tasks.record_for(Task::DiskBudget, "list of images and volumes", &self.ledger.try_save().await);
    }

    /// Measures the engine's disk that is low on space, or else the one with its images. Falls back to the node's own
    /// disk if none is visible, as when the node runs in a container.
    async fn disk_space(&self) -> Result<Option<DiskSpace>, Error> {
        let places = self.data_directories().await?;
        let own = self.init.parent().map(PathBuf::from);
        let budget = self.budget;
        let measure = move || {
            let disks = places.iter().filter_map(|place| DiskSpace::measure(place).ok());
            disks.min_by_key(|disk| !budget.is_low(*disk)).or_else(|| DiskSpace::measure(&own?).ok())
        };
        Ok(tokio::task::spawn_blocking(measure).await.unwrap_or_default())
    }

    /// Syncs the ledger with the engine.
    async fn update_ledger(
        &self,
        keeps_volumes: &(dyn Fn(RepoId, VolumeSet) -> bool + Sync),
    ) -> Result<Exceptions, Error> {
        let before = self.ledger.items();
        let mut present = BTreeSet::new();
        let mut exceptions = Exceptions::default();
        let images = self.docker.list_images(None::<query::ListImagesOptions>).await;
        let images = images.map_err(|e| request_error("list images", &e))?;
        let sizes = BTreeMap::from_iter(images.iter().map(|image| (image.id.clone(), image.size)));
        for image in images {
            let tags = real_names(image.repo_tags);
            let is_spent = match tags.as_slice() {
                // A stage of a build, or an image whose tag has moved to a later build.
                [] => !self.ledger.bases(&image.id).is_empty(),
                tags => tags.iter().map(String::as_str).all(is_attempt_tag),
            };
            if is_spent {
                exceptions.spent.insert(image.id.clone());
            }

            let names = [tags, real_names(image.repo_digests)].concat();
            let built: Vec<_> =
                names.iter().filter(|name| name.starts_with(BUILT_IMAGE_PREFIX)).cloned().collect();
            if !built.is_empty() && image.labels.get(NODE) == Some(&self.node.to_string()) {
                self.ledger.add(Kind::Image, &image.id, built);
            }
            // A snapshot is one layer on its base, and removing it frees only that layer.
            let is_snapshot = names.iter().any(|name| name.starts_with(SNAPSHOT_IMAGE_PREFIX));
            let bases = self.ledger.bases(&image.id);
            let of_base = bases.iter().filter(|_| is_snapshot).find_map(|base| sizes.get(base));
            let bytes = image.size - of_base.unwrap_or(&0);
            self.ledger.set_size(Kind::Image, &image.id, u64::try_from(bytes).unwrap_or(0));
            if names.iter().any(|name| !self.ledger.has_name(&image.id, name)) {
                exceptions.exempt.insert(image.id.clone());
            }
            present.insert(image.id);
        }
        let volumes = self
            .docker
            .list_volumes(Some(query::ListVolumesOptions { filters: Some(self.node_label_filter()) }))
            .await;
        for volume in volumes.map_err(|e| request_error("list volumes", &e))?.volumes.unwrap_or_default() {
            self.ledger.add(Kind::Volume, &volume.name, []);
            let is_kept = |repo: RepoId| {
                let prefix = body::volume(self.node, repo, "");
                let name = volume.name.strip_prefix(&prefix).unwrap_or(&volume.name);
                Volume::set_of(name).is_some_and(|set| keeps_volumes(repo, set))
            };
            if volume.labels.get(REPO).and_then(|repo| repo.parse().ok()).is_some_and(is_kept) {
                exceptions.exempt.insert(volume.name.clone());
            }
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
        self.images.confirmations.forget_removed(&present);
        Ok(exceptions)
    }

    /// Marks the `needed` images as used, along with the images and volumes of every container on the engine,
    /// whoever created it.
    async fn touch_used_items(&self, needed: &[String]) -> Result<(), Error> {
        for image in needed.iter().chain(&self.images.own()) {
            if let Some(id) = self.images.local_id(image).await? {
                self.ledger.touch(Kind::Image, &id);
            }
        }
        let all = self
            .docker
            .list_containers(Some(query::ListContainersOptions { all: true, ..Default::default() }));
        for container in parse_leniently(all.await).map_err(|e| request_error("list containers", &e))? {
            self.ledger.touch(Kind::Image, &container.image_id.unwrap_or_default());
            for volume in container.mounts.into_iter().flatten().filter_map(|mount| mount.name) {
                self.ledger.touch(Kind::Volume, &volume);
            }
        }
        Ok(())
    }

    /// Removes an image or volume and returns its name. Returns `None` if the item turns out to be in use.
    async fn remove_item(&self, item: &Item) -> Result<Option<String>, Error> {
        let mut names = Vec::new();
        let mut steps = Vec::new();
        if item.kind == Kind::Image {
            let Some(image) = self.images.find(&item.id).await? else { return Ok(None) };
            names = image_names(&image);
            steps = self.intermediate_images(&item.id).await?;
            if names.iter().any(|name| !self.ledger.has_name(&item.id, name)) {
                return Ok(None);
            }
        }
        names.push(item.id.clone());
        // Take the locks, so that a job asking for the item waits for the removal and then recreates it.
        let locks: Vec<_> = names.iter().map(|name| self.images.image_lock(name)).collect();
        let Ok(_guard) = locks.iter().map(|image_lock| image_lock.try_lock()).collect::<Result<Vec<_>, _>>()
        else {
            return Ok(None);
        };
        if self.ledger.last_use(item.kind, &item.id) != Some(item.used) {
            return Ok(None);
        }
        // The engine deletes an image when its last name is removed.
        for name in &names {
            if !self.remove_if_unused(item.kind, name).await? {
                return Ok(None);
            }
        }
        for id in steps {
            let is_nameless = self.images.find(&id).await?.is_some_and(|step| image_names(&step).is_empty());
            if !is_nameless || !self.remove_if_unused(Kind::Image, &id).await? {
                break;
            }
        }
        Ok(names.first().cloned())
    }

    /// Returns a build's intermediate images, newest first, back to its base image or an earlier stage. The
    /// engine's own pruning is not used, because it would also remove a base image that has lost its tag.
    async fn intermediate_images(&self, id: &str) -> Result<Vec<String>, Error> {
        // Podman's builds leave no intermediate images, and its history lists unrelated images with the same
        // files.
        if self.images.is_podman().await? {
            return Ok(Vec::new());
        }
        let history = parse_leniently(self.docker.image_history(id).await)
            .map_err(|e| request_error("list the steps of an image", &e))?;
        let bases = self.ledger.bases(id);
        // The steps of a pulled image have the id `<missing>`.
        let is_step = |step: &String| {
            step.starts_with("sha256:")
                && !step.ends_with("<missing>")
                && !bases.contains(step)
                && self.ledger.last_use(Kind::Image, step).is_none()
        };
        Ok(history.into_iter().skip(1).map(|step| step.id).take_while(is_step).collect())
    }

    /// Removes an image or volume. Returns false if a container or another image depends on it.
    async fn remove_if_unused(&self, kind: Kind, name: &str) -> Result<bool, Error> {
        // Use the long timeout, because the engine answers only after deleting all files.
        let docker = &self.images.long_timeout_client;
        let removed: Result<(), Bollard> = match kind {
            Kind::Image => {
                let alone = query::RemoveImageOptions { noprune: true, ..Default::default() };
                docker.remove_image(name, Some(alone), None).await.map(drop)
            }
            Kind::Volume => docker.remove_volume(name, None::<query::RemoveVolumeOptions>).await,
        };
        match removed {
            Err(e) if is_in_use(&e) => Ok(false),
            Err(e) if status(&e) != Some(404) => Err(request_error("remove an image or volume", &e)),
            _ => Ok(true),
        }
    }
}
