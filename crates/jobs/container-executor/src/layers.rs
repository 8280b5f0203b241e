//! Keeps the layers that a job's engine and its builders have built, as a cache of its repository.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::Arc;

use common::size;
use domain::{AttemptId, Blob, CacheEntry, LayerUse, Material, MaterialKind};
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

use attempt::attempt_state::RunningAttempt;
use attempt::disk::directories::AttemptDirectory;
use attempt::job_files::cache_lookup::record_use;
use attempt::node::services::NodeServices;
use shortcuts::{Denial, Shortcut, Stamp};
use spares::Recipe;
use spares::{Again, Spare, Spares};

/// The file in the staging directory that has the blob of each large layer that the job starts with, by its number.
const STARTED_WITH_FILE: &str = "large-layers";
const MISS: &str = "starts without the kept layers";

#[derive(Debug, thiserror::Error)]
pub(super) enum SaveError {
    #[error(transparent)]
    Denied(#[from] SaveDenied),
    #[error(transparent)]
    Fresh(#[from] Denial),
    #[error(transparent)]
    Disk(#[from] io::Error),
    #[error(transparent)]
    Index(#[from] IndexError),
    #[error("they exceed the limit of {} MiB for a cache", .0 >> 20)]
    TooLarge(u64),
    #[error("the engine has named layers that it was not given")]
    UnknownLayers,
}

pub(super) struct LayerCache {
    node: Arc<NodeServices>,
    attempt: AttemptId,
    access: CacheAccess,
    /// The start of the keys of this job's layers, up to the last slash.
    prefix: String,
    /// The stamp of the layers that the job starts with.
    takes: Result<Stamp, Denial>,
    /// The stamp of the layers that the job saves.
    keeps: Result<Stamp, Denial>,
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

impl LayerCache {
    pub(super) fn new(running: &RunningAttempt) -> Option<Self> {
        let state = running.node.replica.view();
        let attempt = running.task.attempt;
        let access = contexts::cache_access(&state, attempt.job)?;
        let job = state.jobs().get(&attempt.job)?;
        let workflow = &state.runs().get(&attempt.job.run)?.path;
        let prefix = key_prefix(workflow, &job.key);
        // The two engines have different archives, and root must not run what a job without root has left.
        let is_rootful = running.inputs.containers.engine.is_some();
        let prefix = if is_rootful { format!("{}-rootful/", prefix.trim_end_matches('/')) } else { prefix };
        let takes = running.check_shortcut(Shortcut::Layers);
        let keeps = shortcuts::check_may_keep(&state, attempt.job, Shortcut::Layers)
            .and(running.payoffs.check(Shortcut::Layers))
            .and(running.stamp.clone());
        let used = Arc::clone(&running.layer_use);
        Some(Self { node: Arc::clone(&running.node), attempt, access, prefix, takes, keeps, used })
    }

    /// Returns the size limit of a new archive, which is 0 if the job may save none.
    pub(super) fn max_bytes(&self) -> u64 {
        let limit = self.node.options.cache.bytes.min(self.node.caches_quota());
        if self.keeps.is_ok() && self.access.check_save().is_ok() { limit } else { 0 }
    }

    /// Puts the nearest layers where the engine finds them, and lends it those that are among the `spares`. Returns a line
    /// for the log, if there are any.
    pub(super) async fn fetch(
        &self,
        directories: &AttemptDirectory,
        spares: Option<&Spares>,
    ) -> Option<String> {
        if let Err(error) = tokio::fs::create_dir_all(directories.engine.join(OLD_LARGE_LAYERS)).await {
            return Some(format!("{MISS}: {error}"));
        }

        let state = self.node.replica.view();
        let entries = self.access.restorable(&state);
        let mut sets = entries.clone();
        sets.retain(|entry| entry.is_layer_set() && entry.key.starts_with(&self.prefix));
        sets.first()?;

        let stamp = match &self.takes {
            Ok(stamp) => stamp.as_str(),
            Err(denial) => return Some(format!("{MISS}: {denial}")),
        };
        sets.retain(|set| set.key[self.prefix.len()..].starts_with(stamp));
        let is_whole = |set: &CacheEntry| {
            entries.iter().filter_map(|entry| entry.number_in(set)).count() == set.large_layers()
        };
        let set = match sets.iter().find(|set| is_whole(set)) {
            Some(set) => set,
            None if sets.is_empty() => {
                return Some(format!("{MISS}: they have expired, or were built with other secrets"));
            }
            None => return Some(format!("{MISS}: one of them has been removed from the caches")),
        };
        Some(self.provide(set, directories, spares).await.unwrap_or_else(|error| format!("{MISS}: {error}")))
    }

    /// Returns a line for the log.
    async fn provide(
        &self,
        set: &CacheEntry,
        directories: &AttemptDirectory,
        spares: Option<&Spares>,
    ) -> io::Result<String> {
        let state = self.node.replica.view();
        let restorable = self.access.restorable(&state).into_iter();
        let large = Vec::from_iter(restorable.filter_map(|entry| Some((entry.number_in(set)?, entry))));
        let entries = Vec::from_iter(large.iter().map(|(_, entry)| *entry).chain([set]));
        for entry in &entries {
            self.node
                .record(self.attempt, Material::hashed(MaterialKind::Cache, &entry.key, &entry.digest))
                .await?;
        }

        let provided =
            large.iter().map(|(number, entry)| self.provide_large(*number, entry, directories, spares));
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
    async fn provide_large(
        &self,
        number: usize,
        entry: &CacheEntry,
        directories: &AttemptDirectory,
        spares: Option<&Spares>,
    ) -> io::Result<u64> {
        let name = number.to_string();
        let shelf = directories.engine_root().join(LENT_LAYERS);
        if let Some(spares) = spares
            && spares.take(self.recipe(entry.blob()), shelf.join(&name), Again::Likely).await.is_some()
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
    pub(super) async fn save(
        &self,
        directories: &AttemptDirectory,
        layers: &[LargeLayer],
    ) -> Result<(Vec<Blob>, String), SaveError> {
        let stamp = self.keeps.clone()?;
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
        if total > self.max_bytes() {
            return Err(SaveError::TooLarge(self.max_bytes()));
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
    pub(super) async fn take_back(
        &self,
        directories: &AttemptDirectory,
        blobs: Vec<Option<Blob>>,
        spares: &Spares,
    ) {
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
pub(super) async fn unchanged_blobs(
    directories: &AttemptDirectory,
    layers: &[LargeLayer],
) -> Vec<Option<Blob>> {
    let bytes = tokio::fs::read(directories.staging.join(STARTED_WITH_FILE)).await.unwrap_or_default();
    let blobs: BTreeMap<usize, Blob> = codec::decode(&bytes, bytes.len()).unwrap_or_default();

    let blob = |layer: &LargeLayer| match layer {
        LargeLayer::Unchanged(number) => blobs.get(number).copied(),
        LargeLayer::Packed(_) => None,
    };
    layers.iter().map(blob).collect()
}
