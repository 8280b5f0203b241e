//! Writes the state of a running store as a part of a backup.

use std::fmt;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use cluster_state::ClusterState;
use domain::Timestamp;
use openraft::LogId;
use openraft::alias::{SnapshotMetaOf, StoredMembershipOf};
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;

use super::{ABOUT, BackupInfo, STATE, Writer};
use crate::disk::DiskFile;
use crate::types::TypeConfig;
use crate::{AppliedState, Store, snapshot};

/// The state at one log index, captured for a backup. Later entries do not affect it.
#[derive(Debug)]
pub struct CapturedState {
    about: BackupInfo,
    applied: Arc<AppliedState>,
    meta: SnapshotMetaOf<TypeConfig>,
}

impl CapturedState {
    /// Captures this node's current state without copying it. Call [`Store::linearizable`] first to include
    /// every acknowledged write.
    #[must_use]
    pub fn from_store(store: &Store, at: Timestamp) -> Self {
        let metrics = store.membership().raft.metrics();
        let members = (*metrics.borrow_watched().membership_config).clone();
        Self::new(store.view().current(), members, at)
    }

    #[must_use]
    pub fn new(applied: Arc<AppliedState>, members: StoredMembershipOf<TypeConfig>, at: Timestamp) -> Self {
        let about = BackupInfo {
            cluster: applied.state.cluster.map(|cluster| cluster.to_string()).unwrap_or_default(),
            index: applied.index,
            at,
            runs: applied.state.runs.len() as u64 + applied.state.count_archived_runs(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        };

        let meta = SnapshotMetaOf::<TypeConfig> {
            // The term does not matter, because a cluster restored from the backup starts its own terms.
            last_log_id: Some(LogId::new_term_index(0, applied.index)),
            last_membership: members,
        };

        Self { about, applied, meta }
    }

    #[must_use]
    pub fn about(&self) -> &BackupInfo {
        &self.about
    }

    #[must_use]
    pub fn state(&self) -> &ClusterState {
        &self.applied.state
    }

    /// Writes the metadata and the state, and returns the writer so that the caller can add parts. Blocking.
    pub fn write<W: Write + Send + 'static>(&self, out: W) -> io::Result<Writer<W>> {
        let mut writer = Writer::new(out)?;
        writer.part(ABOUT)?;
        writer.write_all(&serde_json::to_vec(&self.about)?)?;

        writer.part(STATE)?;
        let sequential = Arc::new(SequentialFile(Mutex::new(Some(Output { writer, written: 0 }))));
        let file: Arc<dyn DiskFile> = Arc::clone(&sequential) as _;
        snapshot::write(&file, Path::new("the backup"), &self.meta, &self.applied.state)?;

        let output = sequential.0.lock().take().ok_or(io::ErrorKind::BrokenPipe)?;
        Ok(output.writer)
    }
}

/// Adapts a backup writer to the [`DiskFile`] that [`snapshot::write`] expects. Supports only sequential
/// writes.
///
/// The file is shared through an `Arc`. The `Option` lets [`CapturedState::write`] take the writer back out.
struct SequentialFile<W>(Mutex<Option<Output<W>>>);

struct Output<W> {
    writer: Writer<W>,
    /// The bytes of the snapshot so far. The next write must have this offset.
    written: u64,
}

impl<W> fmt::Debug for SequentialFile<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SequentialFile").finish_non_exhaustive()
    }
}

impl<W: Write + Send> DiskFile for SequentialFile<W> {
    fn size(&self) -> io::Result<u64> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn read_exact_at(&self, _: &mut [u8], _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        match &mut *self.0.lock() {
            Some(Output { writer, written }) if *written == offset => {
                *written += bytes.len() as u64;
                writer.write_all(bytes)
            }
            _ => Err(io::ErrorKind::NotSeekable.into()),
        }
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn reserve(&self, _: std::ops::Range<u64>) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
