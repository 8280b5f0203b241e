//! Receives snapshots. When a link breaks, the received part is kept, and the next link continues from there,
//! even from another sender.
//!
//! The bytes of a snapshot depend only on its log index. If two nodes differ all the same, the checksum over
//! the whole file does not match and the next transfer starts again.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use openraft::alias::SnapshotMetaOf;

use super::{PEER_TIMEOUT, peer_timeout};
use crate::disk::blocking;
use crate::snapshot_dir::{SnapshotDir, TemporarySnapshot};
use crate::transport::Channel;
use crate::types::TypeConfig;
use crate::wire::{self, Response};

/// A partly received snapshot.
struct PartialSnapshot {
    meta: SnapshotMetaOf<TypeConfig>,
    bytes: u64,
    file: TemporarySnapshot,
    got: u64,
}

/// Receives snapshots. Keeps at most one incomplete snapshot.
pub(crate) struct Receiver {
    snapshots: Arc<SnapshotDir>,
    partial: Mutex<Option<PartialSnapshot>>,
}

impl Receiver {
    pub(crate) fn new(snapshots: Arc<SnapshotDir>) -> Self {
        Self { snapshots, partial: Mutex::default() }
    }

    fn keep(&self, partial: Option<PartialSnapshot>) -> Option<PartialSnapshot> {
        std::mem::replace(&mut *self.partial.lock().unwrap_or_else(PoisonError::into_inner), partial)
    }

    /// Tells the other side where to continue, and receives the rest of the snapshot. Returns the file
    /// without checking it.
    pub(super) async fn receive(
        &self,
        meta: &SnapshotMetaOf<TypeConfig>,
        bytes: u64,
        link: &mut Channel,
    ) -> io::Result<TemporarySnapshot> {
        let same = |partial: &PartialSnapshot| partial.meta == *meta && partial.bytes == bytes;
        let mut partial = match self.keep(None).filter(same) {
            Some(partial) => partial,
            None => PartialSnapshot { meta: meta.clone(), bytes, file: self.snapshots.temporary()?, got: 0 },
        };
        if partial.got > 0 {
            tracing::info!(got = partial.got, bytes, "resuming an interrupted snapshot transfer");
        }
        match self.fill(&mut partial, link).await {
            Ok(()) => Ok(partial.file),
            Err(error) => {
                self.keep(Some(partial));
                Err(error)
            }
        }
    }

    async fn fill(&self, partial: &mut PartialSnapshot, link: &mut Channel) -> io::Result<()> {
        wire::send(&mut link.stream, &Response::SnapshotFrom(partial.got)).await?;
        while partial.got < partial.bytes {
            let chunk = tokio::time::timeout(PEER_TIMEOUT, wire::receive_raw(&mut link.stream))
                .await
                .map_err(|_| peer_timeout("rest of the snapshot"))??;
            let (file, at, length) = (Arc::clone(&partial.file.file), partial.got, chunk.len() as u64);
            if length == 0 || length > partial.bytes - at {
                return Err(io::Error::other("the snapshot is longer than announced"));
            }
            blocking(&**self.snapshots.disk(), move || file.write_all_at(&chunk, at)).await?;
            partial.got += length;
        }
        Ok(())
    }
}
