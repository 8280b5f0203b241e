//! Receives snapshots. An interrupted transfer resumes where it stopped, even with a different sender.
//!
//! This works because a snapshot's bytes depend only on its log index. If two senders' files do differ, the
//! whole-file checksum fails and the next transfer starts from the beginning.

use std::io;
use std::sync::Arc;

use openraft::alias::SnapshotMetaOf;
use parking_lot::Mutex;

use super::PEER_TIMEOUT;
use crate::disk::blocking;
use crate::snapshot_dir::{SnapshotDir, TemporarySnapshot};
use crate::transport::Channel;
use crate::types::TypeConfig;
use crate::wire::{self, Response};

/// A snapshot whose transfer has begun.
struct PartialSnapshot {
    meta: SnapshotMetaOf<TypeConfig>,
    /// The announced size of the whole file.
    bytes: u64,
    temporary: TemporarySnapshot,
    /// How many bytes have been written to the file.
    received: u64,
}

/// Receives snapshots, and keeps at most one partial file for resuming an interrupted transfer.
pub(crate) struct SnapshotReceiver {
    snapshots: Arc<SnapshotDir>,
    partial: Mutex<Option<PartialSnapshot>>,
}

impl SnapshotReceiver {
    pub(crate) fn new(snapshots: Arc<SnapshotDir>) -> Self {
        Self { snapshots, partial: Mutex::default() }
    }

    fn replace_partial(&self, partial: Option<PartialSnapshot>) -> Option<PartialSnapshot> {
        std::mem::replace(&mut *self.partial.lock(), partial)
    }

    /// Tells the sender which offset to resume from, and receives the rest of the snapshot. The caller must
    /// verify the returned file.
    pub(super) async fn receive(
        &self,
        meta: &SnapshotMetaOf<TypeConfig>,
        bytes: u64,
        link: &mut Channel,
    ) -> io::Result<TemporarySnapshot> {
        let is_same = |partial: &PartialSnapshot| partial.meta == *meta && partial.bytes == bytes;
        // Take the partial file of an earlier transfer. If it belongs to another snapshot, dropping it
        // deletes it.
        let mut partial = match self.replace_partial(None).filter(is_same) {
            Some(partial) => partial,
            None => PartialSnapshot {
                meta: meta.clone(),
                bytes,
                temporary: self.snapshots.temporary()?,
                received: 0,
            },
        };
        if partial.received > 0 {
            tracing::info!(got = partial.received, bytes, "resuming an interrupted snapshot transfer");
        }

        match self.fill(&mut partial, link).await {
            Ok(()) => Ok(partial.temporary),
            Err(error) => {
                self.replace_partial(Some(partial));
                Err(error)
            }
        }
    }

    /// Receives the missing chunks into the file.
    async fn fill(&self, partial: &mut PartialSnapshot, link: &mut Channel) -> io::Result<()> {
        wire::send(&mut link.stream, &Response::SnapshotFrom(partial.received)).await?;

        while partial.received < partial.bytes {
            let chunk =
                wire::receive_raw(&mut wire::with_stall_limit(&mut link.stream, PEER_TIMEOUT)).await?;

            let offset = partial.received;
            let length = chunk.len() as u64;
            if length == 0 {
                return Err(io::Error::other("a chunk of the snapshot is empty"));
            }
            if length > partial.bytes - offset {
                return Err(io::Error::other("the snapshot is longer than announced"));
            }

            let file = Arc::clone(&partial.temporary.file);
            blocking(&**self.snapshots.disk(), move || file.write_all_at(&chunk, offset)).await?;
            partial.received += length;
        }
        Ok(())
    }
}
