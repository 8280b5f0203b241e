//! Finds the logs, artifacts and caches that would be lost by starting a new cluster from one data directory.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use cluster_state::{ClusterState, LostOutput};
use domain::{AttemptId, Blob, CopyLocation, Digest};
use storage::blobs::Blobs;
use storage::logs::LogStore;

/// The blobs and logs that exist in a backup or on a disk.
#[derive(Debug, Default)]
pub struct AvailableOutput {
    pub blobs: BTreeSet<Digest>,
    /// Logs that are not sealed.
    pub logs: BTreeSet<AttemptId>,
    /// None if the bucket was not listed. The state's word then counts.
    pub in_bucket: Option<BTreeSet<Digest>>,
}

impl AvailableOutput {
    /// Adds the blobs and logs in a data directory, which need not exist. Does not verify their contents.
    /// Blocking.
    pub fn add_disk(&mut self, state: &ClusterState, data_dir: &Path) -> io::Result<()> {
        let blobs = Blobs::new(data_dir.join("blobs"));
        let digests = state.used_blobs().map(|blob| blob.digest);
        self.blobs.extend(digests.filter(|digest| blobs.path(digest).exists()));
        for folder in ["attempts", "log-copies"] {
            let files = LogStore::new(data_dir.join(folder), 0).list()?;
            self.logs.extend(files.into_iter().map(|file| file.attempt));
        }
        Ok(())
    }

    /// Returns the output that `state` refers to, but that is neither in this set nor in the bucket.
    pub fn lost(&self, state: &ClusterState) -> LostOutput {
        let has_blob = |blob: Blob| {
            self.blobs.contains(&blob.digest)
                || match &self.in_bucket {
                    Some(listed) => listed.contains(&blob.digest),
                    None => state.copy_locations(&blob.digest).contains(&CopyLocation::Bucket),
                }
        };
        state.output_lost_without(has_blob, |id| self.logs.contains(&id))
    }
}
