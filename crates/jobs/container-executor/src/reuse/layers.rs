//! Keeps the layers that a job's engine and its builders have built, as a cache of its repository.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use common::size;
use domain::{
    AttemptDetails, AttemptId, Blob, CacheEntry, LayerUse, Material, MaterialKind, Phase, Timestamp,
    TrustLevel,
};
use futures::future::{join_all, try_join_all};
use job_context::contexts;
use job_protocol::docker_wire::{
    LENT_LAYERS, LargeLayer, MAX_LARGE_LAYERS, NEW_LAYERS_FILE, OLD_LARGE_LAYERS, OLD_LAYERS_FILE,
    RETURNED_LAYERS,
};
use parking_lot::Mutex;
use replication::IndexError;
use safe_fs::{Changes, Inventory};
use sha2::{Digest, Sha256};
use storage::caches::{CacheAccess, SaveDenied};
use traced::blocking;

use super::driver::{Miss, Shortcut};
use crate::ContainerExecutor;
use attempt::attempt_state::RunningAttempt;
use attempt::disk::directories::AttemptDirectory;
use attempt::error::AttemptError;
use attempt::job_files::cache_lookup::record_use;
use attempt::node::services::NodeServices;
use shortcuts::node_payoffs::phase_millis;
use shortcuts::{Basis, Denial, Gauge, Stamp, Terms, Usage, is_expired};
use spares::Recipe;
use spares::{Again, Spare};

/// The file in the staging directory that has the blob of each large layer that the job starts with, by its number.
const STARTED_WITH_FILE: &str = "large-layers";
/// A job that never takes layers saves them for others at most this often.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(3600);

#[derive(Debug, thiserror::Error)]
pub(super) enum NoLayers {
    #[error("they have expired, or were built with other rights")]
    OtherStamp,
    #[error("one of them has been removed from the caches")]
    Incomplete,
    #[error(transparent)]
    Disk(io::Error),
}

#[derive(Debug, thiserror::Error)]
enum SaveError {
    #[error(transparent)]
    Denied(#[from] SaveDenied),
    #[error(transparent)]
    Disk(#[from] io::Error),
    #[error(transparent)]
    Index(#[from] IndexError),
    #[error("they exceed the limit of {} MiB for a cache", .0 >> 20)]
    TooLarge(u64),
    #[error("the engine has named layers that it was not given")]
    UnknownLayers,
}

#[derive(Clone)]
pub(super) struct Layers {
    executor: Arc<ContainerExecutor>,
    node: Arc<NodeServices>,
    attempt: AttemptId,
    access: CacheAccess,
    /// The start of the keys of this job's layers, up to the last slash.
    prefix: String,
    directories: AttemptDirectory,
    /// Whether the engine gets large layers from the node's spares.
    is_lending: bool,
    /// The blobs of the large layers, once they are saved.
    saved: Option<Vec<Blob>>,
    used: Arc<Mutex<LayerUse>>,
}

/// The stamp follows the prefix, so that new layers replace those of an earlier day or secret.
pub fn key_prefix(workflow: &str, job: &str) -> String {
    let mut hash = Sha256::new();
    for part in [workflow, job, std::env::consts::ARCH] {
        hash.update(part);
        hash.update([0]);
    }
    let file = workflow.rsplit('/').next().unwrap_or_default();
    format!("docker-layers/{file:.40}/{job:.50}/{}/", hex::encode(&hash.finalize()[..16]))
}

impl Shortcut for Layers {
    const TERMS: Terms = Terms {
        name: "layers",
        basis: Basis::EarlierAnswers,
        can_be_turned_off: false,
        lowest_trust: TrustLevel::OutsideEvent,
        gauge: Some(Gauge { usage, replaces_setup: false }),
    };
    type Found = CacheEntry;
    type Error = NoLayers;
    type Work = Vec<LargeLayer>;

    /// Returns the set of the nearest ref.
    async fn find(&mut self, stamp: &Stamp) -> Result<CacheEntry, Miss<NoLayers>> {
        let sets = self.sets(stamp.as_str());
        let missing = if sets.is_empty() { NoLayers::OtherStamp } else { NoLayers::Incomplete };
        sets.into_iter().find(|set| self.is_whole(set)).ok_or(Miss::Unfit(missing))
    }

    async fn install(&mut self, set: CacheEntry) -> Result<Option<String>, Miss<NoLayers>> {
        let line = self.provide(&set).await.map_err(|error| Miss::Unfit(NoLayers::Disk(error)))?;
        Ok(Some(line))
    }

    async fn do_without(&mut self, miss: Miss<NoLayers>) -> Result<Option<String>, AttemptError> {
        Ok((!self.sets("").is_empty()).then(|| format!("starts without the kept layers: {miss}")))
    }

    async fn collect(&mut self, large: Vec<LargeLayer>, stamp: &Stamp) -> Option<String> {
        Some(match self.save(&large, stamp).await {
            Ok((blobs, line)) => {
                self.saved = Some(blobs);
                line
            }
            Err(error) => format!("built layers are not kept: {error}"),
        })
    }
}

/// Returns whether a job that saves only for others replaces this set. If no job has used it, none would gain by that.
pub fn is_due(set: &CacheEntry, now: Timestamp) -> bool {
    set.used_at > set.created_at && is_expired(set.created_at, now, RENEWAL_INTERVAL)
}

fn usage(details: &AttemptDetails) -> Usage {
    match details.layers.has_restored {
        true => Usage::Hit,
        false => Usage::Miss { cost_millis: phase_millis(details, Phase::Results) },
    }
}

impl Layers {
    pub(super) fn new(executor: &Arc<ContainerExecutor>, running: &RunningAttempt) -> Option<Self> {
        let state = running.node.replica.view();
        let attempt = running.task.attempt;
        let access = contexts::cache_access(&state, attempt.job)?;
        let job = state.jobs().get(&attempt.job)?;
        let workflow = &state.runs().get(&attempt.job.run)?.path;
        let prefix = key_prefix(workflow, &job.key);
        // The two engines have different archives, and root must not run what a job without root has left.
        let is_rootful = running.inputs.containers.engine.is_some();
        let prefix = if is_rootful { format!("{}-rootful/", prefix.trim_end_matches('/')) } else { prefix };
        Some(Self {
            executor: Arc::clone(executor),
            node: Arc::clone(&running.node),
            attempt,
            access,
            prefix,
            directories: running.directories.clone(),
            is_lending: false,
            saved: None,
            used: Arc::clone(&running.layer_use),
        })
    }

    pub(super) fn lending(self, is_lending: bool) -> Self {
        Self { is_lending, ..self }
    }

    /// Tells the engine that it may archive its large layers one by one. Call before it starts, with or without layers.
    pub(super) async fn allow_large_layers(&self) {
        let folder = self.directories.engine.join(OLD_LARGE_LAYERS);
        if let Err(error) = tokio::fs::create_dir_all(folder).await {
            tracing::warn!(%error, "cannot create the folder for large layers");
        }
    }

    /// Returns the size limit of a new archive, which is 0 if the job saves none. `denial` says why it takes no layers.
    pub(super) fn max_bytes(&self, stamp: &Stamp, denial: Option<Denial>) -> u64 {
        let saves_only_for_others = denial == Some(Denial::ProtectedRef);
        let is_needless = saves_only_for_others && self.has_current_set(stamp);
        if is_needless || self.access.check_save().is_err() { 0 } else { self.size_limit() }
    }

    fn size_limit(&self) -> u64 {
        self.node.options.cache.bytes.min(self.node.caches_quota())
    }

    fn has_current_set(&self, stamp: &Stamp) -> bool {
        let now = self.node.replica.view().now();
        let sets = self.sets(stamp.as_str());
        sets.iter().any(|set| set.scope == self.access.own_scope() && self.is_whole(set) && !is_due(set, now))
    }

    fn is_whole(&self, set: &CacheEntry) -> bool {
        let state = self.node.replica.view();
        let entries = self.access.restorable(&state);
        entries.iter().filter_map(|entry| entry.number_in(set)).count() == set.large_layers()
    }

    /// Returns the job's sets of layers whose stamps begin with `stamp`, those of the nearest ref first.
    fn sets(&self, stamp: &str) -> Vec<CacheEntry> {
        let state = self.node.replica.view();
        let start = format!("{}{stamp}", self.prefix);
        let entries = self.access.restorable(&state).into_iter();
        entries.filter(|entry| entry.is_layer_set() && entry.key.starts_with(&start)).cloned().collect()
    }

    /// Puts the layers where the engine finds them. Returns a line for the log.
    async fn provide(&self, set: &CacheEntry) -> io::Result<String> {
        let directories = &self.directories;
        let state = self.node.replica.view();
        let restorable = self.access.restorable(&state).into_iter();
        let large = Vec::from_iter(restorable.filter_map(|entry| Some((entry.number_in(set)?, entry))));
        let entries = Vec::from_iter(large.iter().map(|(_, entry)| *entry).chain([set]));
        for entry in &entries {
            self.node
                .record(self.attempt, Material::hashed(MaterialKind::Cache, &entry.key, &entry.digest))
                .await?;
        }

        let provided = large.iter().map(|(number, entry)| self.provide_large(*number, entry));
        let copied: u64 = try_join_all(provided).await?.into_iter().sum();
        let blobs = BTreeMap::from_iter(large.iter().map(|(number, entry)| (*number, entry.blob())));
        tokio::fs::create_dir_all(&directories.staging).await?;
        tokio::fs::write(directories.staging.join(STARTED_WITH_FILE), codec::encode(&blobs)?).await?;
        // The engine restores nothing without this file, so it comes last.
        self.copy(set, directories.engine.join(OLD_LAYERS_FILE)).await?;

        self.used.lock().has_restored = true;
        join_all(entries.iter().map(|entry| record_use(&self.node, self.access.repo(), entry))).await;

        let total = size::format(entries.iter().map(|entry| entry.size).sum());
        Ok(format!(
            "has the layers of {} ({total}, with {} to unpack)",
            set.scope,
            size::format(copied + set.size)
        ))
    }

    /// Returns the size of the archive that the engine must unpack, which is 0 for a spare.
    async fn provide_large(&self, number: usize, entry: &CacheEntry) -> io::Result<u64> {
        let directories = &self.directories;
        let name = number.to_string();
        let shelf = directories.engine_root().join(LENT_LAYERS);
        if self.is_lending
            && self
                .executor
                .spares
                .take(self.recipe(entry.blob()), shelf.join(&name), Again::Likely)
                .await
                .is_some()
        {
            return Ok(0);
        }

        self.copy(entry, directories.engine.join(OLD_LARGE_LAYERS).join(name)).await?;
        Ok(entry.size)
    }

    async fn copy(&self, entry: &CacheEntry, to: PathBuf) -> io::Result<()> {
        let mut archive = self.node.storage.fetch_and_open(entry.blob()).await?;
        // A link would put the blob itself within the engine's reach.
        blocking(move || io::copy(&mut archive, &mut File::create(to)?).map(drop)).await
    }

    fn recipe(&self, blob: Blob) -> Recipe {
        Recipe::Layer { repo: self.access.repo(), blob }
    }

    /// Stores the archives that the engine has written. Returns the blobs of the large `layers`, and a line for the log.
    async fn save(&self, layers: &[LargeLayer], stamp: &Stamp) -> Result<(Vec<Blob>, String), SaveError> {
        let directories = &self.directories;
        self.access.check_save_by(&self.node.replica.view(), self.attempt)?;
        if layers.len() > MAX_LARGE_LAYERS {
            return Err(SaveError::UnknownLayers);
        }

        let archives = Arc::new(File::open(directories.engine.join(NEW_LAYERS_FILE))?);
        let mut large = Vec::new();
        for (layer, unchanged) in layers.iter().zip(unchanged_blobs(directories, layers).await) {
            let blob = match (layer, unchanged) {
                (LargeLayer::Packed(bytes), _) => self.store(&archives, *bytes).await?,
                (_, Some(blob)) if self.node.blobs.path(&blob.digest).exists() => blob,
                // The new entry says that this node has a copy.
                (_, Some(blob)) => self.node.storage.fetch_and_open(blob).await.map(|_| blob)?,
                (_, None) => return Err(SaveError::UnknownLayers),
            };
            large.push(blob);
        }
        let rest = self.store(&archives, u64::MAX).await?;

        let total = large.iter().map(|blob| blob.size).sum::<u64>() + rest.size;
        if total > self.size_limit() {
            return Err(SaveError::TooLarge(self.size_limit()));
        }

        let key = format!("{}{}-{}", self.prefix, stamp.as_str(), self.attempt.to_string().replace('/', "-"));
        // Earlier releases can read a set without large layers.
        let (key, version) = match large.len() {
            0 => (key, CacheEntry::LAYERS),
            count => (CacheEntry::split_set_key(&key, count), CacheEntry::SPLIT_LAYERS),
        };
        let numbered = large.iter().enumerate();
        let added = numbered
            .map(|(number, blob)| self.add(CacheEntry::layer_key(&key, number), CacheEntry::LAYER, *blob));
        try_join_all(added).await?;
        // The set comes last, because it replaces the earlier one.
        self.add(key, version, rest).await?;

        self.used.lock().has_saved = true;
        let new = size::format(archives.metadata()?.len());
        Ok((large, format!("kept the built layers ({}, with {new} new)", size::format(total))))
    }

    /// Stores the next archive.
    async fn store(&self, archives: &Arc<File>, bytes: u64) -> io::Result<Blob> {
        let blobs = self.node.blobs.clone();
        let archives = Arc::clone(archives);
        blocking(move || blobs.put((&*archives).take(bytes))).await
    }

    async fn add(&self, key: String, version: [u8; 32], blob: Blob) -> Result<(), IndexError> {
        let entry = self.access.entry(key, version, blob, self.node.options.node);
        self.node.storage.add_cache(self.access.repo(), entry, self.node.caches_quota()).await
    }

    /// Keeps the layers that a rootless engine has reported as spares. Its processes must have ended.
    pub(super) async fn take_back(&mut self, large: &[LargeLayer]) {
        let directories = &self.directories;
        if !directories.engine_root().exists() {
            return;
        }
        let blobs = match self.saved.take() {
            Some(all) => all.into_iter().map(Some).collect(),
            None => unchanged_blobs(directories, large).await,
        };

        let spares = &self.executor.spares;
        let shelf = directories.engine_root().join(RETURNED_LAYERS);
        for (number, blob) in blobs.into_iter().enumerate() {
            let Some(recipe) = blob.map(|blob| self.recipe(blob)) else { continue };
            let directory = shelf.join(number.to_string());

            let tree = directory.clone();
            let Ok(inventory) = blocking(move || Inventory::take(&tree, Changes::default(), None)).await
            else {
                continue;
            };
            if inventory.is_exact {
                spares.add(Spare { directory, recipe, inventory: Arc::new(inventory), is_used: false }).await;
            }
        }
    }
}

/// Returns the blob of each layer that the job has started with, and None for the others.
async fn unchanged_blobs(directories: &AttemptDirectory, layers: &[LargeLayer]) -> Vec<Option<Blob>> {
    let bytes = tokio::fs::read(directories.staging.join(STARTED_WITH_FILE)).await.unwrap_or_default();
    let blobs: BTreeMap<usize, Blob> = codec::decode(&bytes, bytes.len()).unwrap_or_default();

    let blob = |layer: &LargeLayer| match layer {
        LargeLayer::Unchanged(number) => blobs.get(number).copied(),
        LargeLayer::Packed(_) => None,
    };
    layers.iter().map(blob).collect()
}
