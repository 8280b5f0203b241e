//! What each peer does for the old runs: it indexes them, and reads or makes their segments from that index.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io;

use cluster_state::ClusterState;
use domain::Blob;
use history::Entries;
use sha2::{Digest as _, Sha256};
use storage::blobs::Source as _;

use crate::{ClusterStorage, IndexKind};

impl ClusterStorage {
    /// Keeps this peer's index of old runs, until the future is dropped.
    pub async fn index_old_runs(&self) -> Infallible {
        self.keep_index(IndexKind::Runs, |segment| Ok(Entries::Runs(segment))).await
    }

    /// Reads the records of a segment. This peer's index has them also while other nodes or the bucket do not.
    pub async fn read_segment(&self, records: Blob) -> io::Result<Vec<u8>> {
        let export = self.index(IndexKind::Runs).read(move |file| {
            Ok(file
                .export_segment(&records.digest)?
                .filter(|bytes| Sha256::digest(bytes)[..] == records.digest))
        });
        match export.await {
            Ok(Some(bytes)) => Ok(bytes),
            // The index's own task reports what is wrong with it.
            Ok(None) | Err(_) => self.read_to_vec(records, 0..records.size).await,
        }
    }

    /// Stores the records of those segments among `blobs` that this peer's index has. So old runs, like the state, are lost
    /// only with all peers. Blocking.
    pub(crate) fn recreate_segments(&self, state: &ClusterState, blobs: &[Blob]) {
        let wanted = BTreeSet::from_iter(blobs);
        let store = &self.parts.blobs;
        for records in
            state.history.iter().map(|(_, segment)| segment.records).filter(|blob| wanted.contains(blob))
        {
            let recreate = || {
                if !store.has(records)?
                    && let Some(bytes) = self.index(IndexKind::Runs).file.export_segment(&records.digest)?
                    && store.put(bytes.as_slice())? == records
                {
                    self.activity.beyond_repair.lock().remove(&records);
                }
                io::Result::Ok(())
            };
            if let Err(error) = recreate() {
                tracing::debug!(%error, "cannot make a segment of old runs again");
            }
        }
    }
}
