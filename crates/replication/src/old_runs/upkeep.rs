//! What each peer does for the old runs: it keeps them within its disk, and makes lost segments again from its index.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io;
use std::time::Duration;

use domain::{Blob, ClusterState};
use history::Entries;
use metrics::counter;
use storage::blobs::Blobs;
use storage::traced::blocking;

use crate::metrics::EARLY_REMOVALS;
use crate::{ClusterStorage, IndexKind, lock};

const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Measures the blobs that the state has released, and that the reaper has yet to remove. Blocking.
fn unused_bytes(state: &ClusterState, blobs: &Blobs) -> io::Result<u64> {
    let unused =
        blobs.older_than(Duration::ZERO)?.into_iter().filter(|digest| !state.copies.contains(digest));
    Ok(unused.filter_map(|digest| blobs.path(&digest).metadata().ok()).map(|file| file.len()).sum())
}

impl ClusterStorage {
    pub(crate) async fn maintain_old_runs(&self) -> Infallible {
        let fit_regularly = async {
            loop {
                tokio::time::sleep(DISK_CHECK_INTERVAL).await;
                if let Err(error) = self.fit_old_runs_on_disk().await {
                    tracing::warn!(%error, "cannot check whether old runs fit on the disk; trying again");
                }
            }
        };
        tokio::select! {
            never = self.keep_index(IndexKind::Runs, |segment| Ok(Entries::Runs(segment))) => never,
            never = fit_regularly => never,
        }
    }

    async fn fit_old_runs_on_disk(&self) -> io::Result<()> {
        let find_surplus = || {
            let storage = self.clone();
            blocking(move || {
                let (state, blobs) = (storage.parts.replica.state(), &storage.parts.blobs);
                let space = blobs.disk_space()?;
                let surplus = |free| state.history_beyond_disk(storage.parts.node, free, space.total);
                let mut found = surplus(space.free);
                if !found.is_empty() {
                    found = surplus(space.free + unused_bytes(&state, blobs)?);
                }
                Ok(found)
            })
        };
        if self.parts.replica.state().history.is_empty() || find_surplus().await?.is_empty() {
            return Ok(());
        }
        // A stale state lists what has been removed already.
        self.parts.replica.current().await.map_err(io::Error::other)?;
        let surplus = find_surplus().await?;
        let (segments, outputs) = (surplus.segments.len(), surplus.outputs.len());
        if !surplus.is_empty() {
            self.propose_and_apply(surplus.into()).await.map_err(io::Error::other)?;
            counter!(EARLY_REMOVALS).increment((segments + outputs) as u64);
            tracing::warn!(
                segments,
                outputs,
                "removed the oldest logs, artifacts or runs early, because this disk is too small for them"
            );
        }
        Ok(())
    }

    /// Stores the records of those segments among `blobs` that this peer's index has. So old runs, like the state, are lost
    /// only with all peers. Blocking.
    pub(crate) fn recreate_segments(&self, state: &ClusterState, blobs: &[Blob]) {
        let (wanted, store) = (BTreeSet::from_iter(blobs), &self.parts.blobs);
        for records in
            state.history.iter().map(|(_, segment)| segment.records).filter(|blob| wanted.contains(blob))
        {
            let recreate = || {
                if !store.has(records)?
                    && let Some(bytes) = self.index(IndexKind::Runs).file.export_segment(&records.digest)?
                    && store.put(bytes.as_slice())? == records
                {
                    lock(&self.activity.beyond_repair).remove(&records);
                }
                io::Result::Ok(())
            };
            if let Err(error) = recreate() {
                tracing::debug!(%error, "cannot make a segment of old runs again");
            }
        }
    }
}
