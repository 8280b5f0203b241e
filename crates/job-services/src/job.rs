//! The job that a server belongs to, with its permissions and limits.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use domain::{AttemptId, Blob, CacheEntry, ClusterState, Fence};
use replication::ClusterStorage;
use storage::blobs::Blobs;
use storage::caches::CacheAccess;
use storage::traced::blocking;

use crate::Access;
use crate::error::Error;

/// Recording a cache's use only affects the eviction order, so a job waits at most this long for it.
const MARK_TIMEOUT: Duration = Duration::from_secs(2);

pub struct Job {
    pub storage: ClusterStorage,
    pub attempt: AttemptId,
    pub fence: Fence,
    pub caches: CacheAccess,
    pub access: Access,
    pub limits: Limits,
    /// For the server's files. It must exist, on the disk of the blobs and out of the job's reach. The caller
    /// removes it after the attempt.
    pub directory: PathBuf,
}

#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// For one artifact.
    pub artifact: storage::artifacts::Limits,
    /// Stored bytes of all artifacts of the repository.
    pub artifacts_quota: Option<u64>,
    /// Bytes of one cache.
    pub cache_bytes: u64,
    /// Bytes of all caches of the repository.
    pub caches_quota: u64,
}

impl Job {
    pub(crate) fn state(&self) -> Arc<ClusterState> {
        self.storage.parts().replica.state()
    }

    pub(crate) fn blobs(&self) -> Blobs {
        self.storage.parts().blobs.clone()
    }

    pub(crate) async fn check_room(&self, size: u64) -> Result<(), Error> {
        let blobs = self.blobs();
        Ok(blocking(move || blobs.check_free_space(size)).await?)
    }

    pub(crate) fn check_upgraded(&self) -> Result<(), Error> {
        if self.state().replicates_blobs() { Ok(()) } else { Err(Error::Upgrading) }
    }

    pub(crate) fn check_may_save(&self) -> Result<(), Error> {
        Ok(self.caches.check_save()?)
    }

    /// The caches that the job can read and that match: those of the nearest scope first, and there the newest.
    pub(crate) fn caches(&self, matches: impl Fn(&CacheEntry) -> bool) -> Vec<CacheEntry> {
        self.caches.restorable(&self.state()).into_iter().filter(|entry| matches(entry)).cloned().collect()
    }

    /// Adds a blob of this node as a cache in the job's own scope.
    pub(crate) async fn add_cache(&self, key: String, version: [u8; 32], blob: Blob) -> Result<(), Error> {
        let entry = self.caches.entry(key, version, blob, self.storage.parts().node);
        Ok(self.storage.add_cache(self.caches.repo(), entry, self.limits.caches_quota).await?)
    }

    pub(crate) async fn mark_used(&self, entry: &CacheEntry) {
        let CacheEntry { scope, key, version, .. } = entry.clone();
        let mark = self
            .storage
            .parts()
            .replica
            .propose(domain::UseCache { repo: self.caches.repo(), scope, key, version }.into());
        if let Ok(Err(error)) = tokio::time::timeout(MARK_TIMEOUT, mark).await {
            tracing::debug!(%error, "cannot record the use of a cache");
        }
    }
}
