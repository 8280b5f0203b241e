//! The job that a server belongs to, with its permissions and limits.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::JobView;
use domain::{AttemptId, Blob, CacheEntry, Fence, Material};
use parking_lot::Mutex;
use replication::ClusterStorage;
use storage::blobs::Blobs;
use storage::caches::CacheAccess;
use storage::materials::MaterialLog;
use traced::blocking;

use crate::error::Error;
use crate::{Access, ForgeRelay, IdentitySource, TreeSource};

/// Recording a cache's use only affects the eviction order, so a job waits at most this long for it.
const MARK_TIMEOUT: Duration = Duration::from_secs(2);

pub struct Job {
    pub storage: ClusterStorage,
    pub attempt: AttemptId,
    pub fence: Fence,
    pub caches: CacheAccess,
    pub access: Access,
    pub identity: IdentitySource,
    pub trees: TreeSource,
    /// None if the job calls its forge directly.
    pub forge: Option<ForgeRelay>,
    pub limits: Limits,
    pub materials: ServedMaterials,
    /// The directory for the server's temporary files. It must exist, be on the same disk as the blobs, and
    /// be inaccessible to the job. The caller removes it after the attempt.
    pub directory: PathBuf,
}

/// Records each cache and artifact once, however often the job reads from it.
pub struct ServedMaterials {
    log: MaterialLog,
    recorded: Mutex<BTreeSet<Material>>,
}

impl ServedMaterials {
    #[must_use]
    pub fn new(log: MaterialLog) -> Self {
        Self { log, recorded: Mutex::default() }
    }

    pub(crate) async fn add(&self, material: Material) -> std::io::Result<()> {
        if !self.recorded.lock().contains(&material) {
            self.log.add(material.clone()).await?;
            self.recorded.lock().insert(material);
        }
        Ok(())
    }
}

#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// The limits on a single artifact's size and file count.
    pub artifact: storage::artifacts::Limits,
    /// Maximum stored size of all the repository's artifacts, in bytes. None means no limit.
    pub artifacts_quota: Option<u64>,
    /// Maximum size of a single cache.
    pub cache_bytes: u64,
    /// Maximum total size of the repository's caches, in bytes.
    pub caches_quota: u64,
}

impl Job {
    pub(crate) fn state(&self) -> Arc<JobView> {
        self.storage.parts().replica.state()
    }

    pub(crate) fn blobs(&self) -> Blobs {
        self.storage.parts().blobs.clone()
    }

    pub(crate) async fn check_disk_space(&self, size: u64) -> Result<(), Error> {
        let blobs = self.blobs();
        Ok(blocking(move || blobs.check_free_space(size)).await?)
    }

    pub(crate) fn check_may_save(&self) -> Result<(), Error> {
        Ok(self.caches.check_save_by(&self.state(), self.attempt)?)
    }

    pub(crate) fn check_may_save_under_own_key(&self) -> Result<(), Error> {
        Ok(self.caches.check_save_under_own_key(&self.state(), self.attempt)?)
    }

    /// Returns the caches that the job may restore and that satisfy `matches`. They are sorted by scope,
    /// starting with the job's own, and then newest first.
    pub(crate) fn caches(&self, matches: impl Fn(&CacheEntry) -> bool) -> Vec<CacheEntry> {
        self.caches.restorable(&self.state()).into_iter().filter(|entry| matches(entry)).cloned().collect()
    }

    /// Registers a blob stored on this node as a cache in the job's own scope.
    pub(crate) async fn add_cache(&self, key: String, version: [u8; 32], blob: Blob) -> Result<(), Error> {
        self.check_may_save()?;
        let entry = self.caches.entry(key, version, blob, self.storage.parts().node);
        Ok(self.storage.add_cache(self.caches.repo(), entry, self.limits.caches_quota).await?)
    }

    pub(crate) async fn mark_used(&self, entry: &CacheEntry) {
        let CacheEntry { scope, key, version, .. } = entry.clone();
        let mark = self
            .storage
            .parts()
            .replica
            .propose(state_machine::UseCache { repo: self.caches.repo(), scope, key, version }.into());
        if let Ok(Err(error)) = tokio::time::timeout(MARK_TIMEOUT, mark).await {
            tracing::debug!(%error, "cannot record the use of a cache");
        }
    }
}
