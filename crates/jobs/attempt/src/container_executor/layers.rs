//! Keeps the layers that a job's engine and its builders have built, as a cache of its repository.

use std::fs::File;
use std::io;
use std::sync::Arc;

use domain::{AttemptId, CacheEntry, LayerUse, Material, MaterialKind, NewDefault};
use job_context::contexts;
use job_protocol::docker_wire::{NEW_LAYERS_FILE, OLD_LAYERS_FILE};
use parking_lot::Mutex;
use replication::IndexError;
use sha2::{Digest, Sha256};
use storage::caches::{CacheAccess, SaveDenied};
use storage::traced::blocking;

use crate::attempt_state::RunningAttempt;
use crate::disk::directories::AttemptDirectory;
use crate::job_files::cache_lookup::record_use;
use crate::node::services::NodeServices;
use crate::shortcuts::{self, Denial, Shortcut, Stamp};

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

    /// None unless the layers include those of Buildx's builders.
    pub(super) fn for_builders(running: &RunningAttempt) -> Option<Self> {
        Self::new(running).filter(|_| running.inputs.edition.has(NewDefault::BuilderLayers))
    }

    /// Returns the size limit of a new archive, which is 0 if the job may save none.
    pub(super) fn max_bytes(&self) -> u64 {
        let limit = self.node.options.cache.bytes.min(self.node.caches_quota());
        if self.keeps.is_ok() && self.access.check_save().is_ok() { limit } else { 0 }
    }

    /// Puts the nearest layers where the engine finds them. Returns a line for the log, if there are any.
    pub(super) async fn fetch(&self, directories: &AttemptDirectory) -> Option<String> {
        self.find("")?;
        let entry = match self.takes.as_ref().map(|stamp| self.find(stamp.as_str())) {
            Ok(Some(entry)) => entry,
            Ok(None) => return Some(format!("{MISS}: they have expired, or were built with other secrets")),
            Err(denial) => return Some(format!("{MISS}: {denial}")),
        };
        Some(match self.copy(&entry, directories).await {
            Ok(()) => {
                self.used.lock().has_restored = true;
                record_use(&self.node, self.access.repo(), &entry).await;
                format!("has the layers of {} ({})", entry.scope, common::size::format(entry.size))
            }
            Err(error) => format!("{MISS}: {error}"),
        })
    }

    /// The empty stamp matches all others.
    fn find(&self, stamp: &str) -> Option<CacheEntry> {
        let keys = [format!("{}{stamp}", self.prefix)];
        Some(self.access.find(&self.node.replica.view(), CacheEntry::LAYERS, &keys)?.0.clone())
    }

    async fn copy(&self, entry: &CacheEntry, directories: &AttemptDirectory) -> io::Result<()> {
        let mut archive = self.node.storage.fetch_and_open(entry.blob()).await?;
        let material = Material::hashed(MaterialKind::Cache, &entry.key, &entry.digest);
        self.node.record(self.attempt, material).await?;
        let to = directories.engine.join(OLD_LAYERS_FILE);
        // A link would put the blob itself within the engine's reach.
        blocking(move || io::copy(&mut archive, &mut File::create(to)?).map(drop)).await
    }

    /// Stores the archive that the engine has written. Returns its size.
    pub(super) async fn save(&self, directories: &AttemptDirectory) -> Result<u64, SaveError> {
        let node = &self.node;
        let stamp = self.keeps.clone()?;
        self.access.check_save_by(&node.replica.view(), self.attempt)?;
        let blobs = node.blobs.clone();
        let archive = directories.engine.join(NEW_LAYERS_FILE);
        let blob = blocking(move || blobs.put(File::open(archive)?)).await?;
        let key = format!("{}{}-{}", self.prefix, stamp.as_str(), self.attempt.to_string().replace('/', "-"));
        let entry = self.access.entry(key, CacheEntry::LAYERS, blob, node.options.node);
        node.storage.add_cache(self.access.repo(), entry, node.caches_quota()).await?;
        self.used.lock().has_saved = true;
        Ok(blob.size)
    }
}
