//! Looks for a snapshot that fits a job.

use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::JobView;
use domain::{CacheEntry, JobId, Material, MaterialKind, RepoId, RunId, SnapshotKey, Timestamp};
use git::Listing;
use job_context::contexts;
use storage::caches::CacheAccess;
use tokio::sync::OnceCell;
use traced::blocking;
use workflow::setup::Setup;

use super::error::{NoSnapshot, SnapshotError};
use super::files;
use super::resolutions::{self, Outdated};
use crate::ContainerExecutor;
use crate::machine::ContainerMachine;
use attempt::attempt_state::RunningAttempt;
use attempt::inputs::listing::list_commit;
use attempt::job_files::cache_lookup;
use attempt::node::services::NodeServices;
use shortcuts::ChangedFiles;
use shortcuts::setup::error::Difference;
use shortcuts::setup::facts::Facts;
use shortcuts::setup::manifest::{DryRun, HEADER, MAX_MANIFEST_BYTES, Manifest};
use spares::Recipe;

pub(crate) struct Hit {
    pub(super) builder: RunId,
    pub(super) manifest: Manifest,
    pub(super) image: String,
    pub(super) created_at: Timestamp,
    /// Whether half of the snapshot's life is over, so that a busy job should get the next one.
    pub(super) is_aged: bool,
}

/// Returns the key for a snapshot that the job's own run builds.
pub(crate) fn snapshot_key(state: &JobView, job: JobId) -> Option<SnapshotKey<'_>> {
    Some(SnapshotKey::new(&state.runs().get(&job.run)?.path, &state.jobs().get(&job)?.key, job.run))
}

/// Returns what the container of a set-up must have in common with that of its snapshot.
pub(crate) fn container_facts(machine: &ContainerMachine, running: &RunningAttempt, image_id: &str) -> Facts {
    let inputs = &running.inputs;
    let executor = &*machine.executor;
    let mut facts = Facts::default();
    let options = &inputs.containers.extras.options;
    let default_user = executor.engine.preparing().and_then(|engine| engine.default_user());
    facts.add("the image", &image_id);
    facts.add("the architecture", &std::env::consts::ARCH);
    facts.add("the user", &options.user.as_deref().or(default_user));
    facts.add("the workspace's path", &inputs.workspace.path);
    facts.add(
        "the place of the workspace",
        &(machine.folders.temp_path(), machine.folders.are_in_container()),
    );
    facts.add("container.options", options);
    facts.add_variables(&inputs.container_env);
    facts
}

pub(crate) async fn image_id(
    executor: &ContainerExecutor,
    running: &RunningAttempt,
) -> Result<String, SnapshotError> {
    let engine = executor.engine.sidecars().ok_or(SnapshotError::PlainProcesses)?;
    Ok(engine.image_id(&running.inputs.image).await?)
}

/// Tries the snapshots from the nearest ref and newest on. A miss says what differs from the first. `listing` is that of
/// the job's commit, if the caller has it.
pub(super) async fn find(
    machine: &ContainerMachine,
    running: &RunningAttempt,
    state: &JobView,
    setup: &Setup,
    listing: Option<(String, Listing)>,
) -> Result<Hit, NoSnapshot> {
    let executor = &*machine.executor;
    let job = running.task.attempt.job;
    let access = contexts::cache_access(state, job).ok_or(NoSnapshot::NotBuilt)?;
    let mut entries = access.restorable(state);
    let own = snapshot_key(state, job).map(SnapshotKey::job);
    entries.retain(|entry| entry.snapshot_key().map(SnapshotKey::job) == own);
    let image_id = image_id(executor, running).await?;
    let listing = OnceCell::new_with(listing);
    let lookup = Lookup { machine, running, state, access: &access, setup, image_id, listing };

    let mut first_miss = None;
    // Each question to pip and apt takes a container, and an older snapshot has older packages.
    let mut outdated_at = None;
    for entry in entries.iter().filter(|entry| entry.version == CacheEntry::SNAPSHOT_MANIFEST) {
        if outdated_at.is_some_and(|at: Timestamp| entry.created_at <= at) {
            continue;
        }

        let is_its_files =
            |files: &&&CacheEntry| files.key == entry.key && files.version == CacheEntry::SNAPSHOT_FILES;
        let why = match lookup.try_snapshot(entry, entries.iter().find(is_its_files).copied()).await {
            Ok(hit) => return Ok(hit),
            Err(why @ NoSnapshot::Outdated(Outdated::Unknown(_))) => return Err(why),
            Err(why) => why,
        };
        if matches!(why, NoSnapshot::Outdated(_)) {
            outdated_at = Some(entry.created_at);
        }
        first_miss = first_miss.or(Some(why));
    }
    Err(first_miss.unwrap_or(NoSnapshot::NotBuilt))
}

struct Lookup<'a> {
    machine: &'a ContainerMachine,
    running: &'a RunningAttempt,
    state: &'a JobView,
    access: &'a CacheAccess,
    setup: &'a Setup,
    image_id: String,
    /// The job's commit and its files. Read when they are first needed.
    listing: OnceCell<(String, Listing)>,
}

impl Lookup<'_> {
    async fn try_snapshot(&self, entry: &CacheEntry, files: Option<&CacheEntry>) -> Result<Hit, NoSnapshot> {
        let RunningAttempt { node, inputs, .. } = self.running;
        let age = Duration::from_millis(clock::now().millis_since(entry.created_at));
        if shortcuts::is_expired(entry.created_at, clock::now(), node.options.snapshot_lifetime) {
            return Err(NoSnapshot::Expired);
        }
        let manifest =
            read_manifest(node, entry).await.map_err(|error| NoSnapshot::Unusable(error.into()))?;
        let manifest = manifest.ok_or(NoSnapshot::OtherRelease)?;
        // Only a warm-up has no number.
        if manifest.run_number == 0 && !inputs.event.takes_warm_ups() {
            return Err(NoSnapshot::NotBuilt);
        }
        self.running.shortcuts.rights.check_covers(&manifest.rights)?;
        manifest.container.check_same(&container_facts(self.machine, self.running, &self.image_id))?;
        let mut checkout = Vec::new();
        if let Some(tracked) = &manifest.tracked {
            let (commit, listing) = self.listing.get_or_try_init(|| list_commit(node, inputs)).await?;
            tracked.check_same(listing).map_err(|difference| NoSnapshot::DifferentFiles {
                difference,
                files: ChangedFiles {
                    commit: inputs.event.commit.clone(),
                    digest: tracked.digest_of(listing),
                },
            })?;
            let outputs = [("ref", inputs.event.ref_and_commit().0), ("commit", commit)];
            checkout.extend(outputs.map(|(name, value)| (name.to_owned(), value.to_owned())));
        }
        self.check_steps(&manifest, &checkout)?;
        self.check_caches(&manifest)?;
        let (files, key) = files
            .filter(|files| files.blob() == manifest.files)
            .zip(entry.snapshot_key())
            .ok_or(NoSnapshot::Unusable(SnapshotError::FilesGone))?;
        self.check_missed_caches(&manifest, key.builder)?;
        let is_aged = age >= node.options.snapshot_lifetime / 2;
        let created_at = entry.created_at;
        let fresh_image = self.check_resolutions(&manifest).await?;
        // A builder only asks whether the snapshot fits, and never starts from it.
        if inputs.is_builder {
            return Ok(Hit {
                builder: key.builder,
                manifest,
                image: self.image_id.clone(),
                created_at,
                is_aged,
            });
        }
        let repo = self.access.repo();
        let (image, ..) = tokio::join!(
            self.prepare_files(repo, key.builder, &manifest),
            cache_lookup::record_use(node, repo, entry),
            cache_lookup::record_use(node, repo, files)
        );
        let image = image.map_err(NoSnapshot::Unusable)?;
        let image = fresh_image.unwrap_or(image);
        node.record(
            self.running.task.attempt,
            Material::hashed(MaterialKind::Snapshot, "set-up", &files.digest),
        )
        .await
        .map_err(SnapshotError::Io)?;
        Ok(Hit { builder: key.builder, manifest, image, created_at, is_aged })
    }

    /// An action that has found no cache for the snapshot would restore one that was saved since.
    fn check_missed_caches(&self, manifest: &Manifest, builder: RunId) -> Result<(), Difference> {
        let restorable = self.access.restorable(self.state);
        // Ids sort by time.
        let mut newer = restorable.iter().filter(|entry| RunId::from_parts(entry.created_at, 0) > builder);
        let was_missed = |key: &str| manifest.recording.orders.iter().any(|order| order.has_missed_key(key));
        if newer.any(|entry| was_missed(&entry.key)) { Err(Difference::Cache) } else { Ok(()) }
    }

    /// A cache that somebody has removed must not live on in a snapshot.
    fn check_caches(&self, manifest: &Manifest) -> Result<(), Difference> {
        if manifest.caches.is_empty() {
            return Ok(());
        }
        let restorable = self.access.restorable(self.state);
        let exists = |digest: &String| restorable.iter().any(|entry| hex::encode(entry.digest) == *digest);
        if manifest.caches.iter().all(exists) { Ok(()) } else { Err(Difference::CacheGone) }
    }

    /// Returns an image that replaces the snapshot's, if the package managers have left one.
    async fn check_resolutions(&self, manifest: &Manifest) -> Result<Option<String>, NoSnapshot> {
        if manifest.resolutions.is_empty() {
            return Ok(None);
        }
        let executor = &*self.machine.executor;
        let image =
            files::ensure_image(executor, manifest.files, manifest.layer_offset, &self.image_id).await;
        let image = image.map_err(NoSnapshot::Unusable)?;
        let _pinned = executor.pinned_images.pin(&image);
        Ok(Box::pin(resolutions::check(self.machine, self.running, &image, &manifest.resolutions)).await?)
    }

    fn check_steps(&self, manifest: &Manifest, checkout: &[(String, String)]) -> Result<(), Difference> {
        let inputs = &self.running.inputs;
        let find_cache = |with: &_| {
            Some(cache_lookup::best_match(self.state, self.access, &inputs.workspace, with)?.digest)
        };
        DryRun { sequencer: self.setup.sequencer(inputs.setup_inputs()), checkout, find_cache: &find_cache }
            .check_same(&manifest.recording)
    }

    async fn prepare_files(
        &self,
        repo: RepoId,
        builder: RunId,
        manifest: &Manifest,
    ) -> Result<String, SnapshotError> {
        let executor = &*self.machine.executor;
        let node = &self.running.node;
        let trees = self.running.directories.snapshot_trees();
        let Manifest { files: blob, layer_offset, .. } = manifest;
        let base_image = self.image_id.clone();
        let image = files::ensure_image(executor, *blob, *layer_offset, &base_image).await?;
        let _pinned = executor.pinned_images.pin(&image);
        let trash = Arc::clone(&node.trash);
        let earlier = trees.clone();
        blocking(move || trash.discard([&earlier])).await?;
        let origin = node.replica.view().purpose(builder).snapshot_origin();
        let recipe = Recipe::Snapshot { repo, origin, blob: *blob, layer_offset: *layer_offset, base_image };
        let unpack = |_, to| files::unpack_trees(node, *blob, to);
        let spare = Box::pin(executor.spares.obtain(recipe, trees, unpack)).await?;
        *self.machine.snapshot.lock() = Some(spare.recipe);
        Ok(image)
    }
}

/// Returns None for the manifest of another release.
async fn read_manifest(node: &NodeServices, entry: &CacheEntry) -> std::io::Result<Option<Manifest>> {
    let file = node.storage.fetch_and_open(entry.blob()).await?;
    let mut bytes = Vec::new();
    blocking(move || {
        file.take(MAX_MANIFEST_BYTES as u64).read_to_end(&mut bytes)?;
        let Some(encoded) = bytes.strip_prefix(HEADER) else { return Ok(None) };
        Ok(Some(codec::decode(encoded, MAX_MANIFEST_BYTES)?))
    })
    .await
}
