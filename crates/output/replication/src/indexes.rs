//! Keeps the indexes on this peer's disk in line with the blobs that the state lists (docs/adr/0068).

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::ClusterState;
use common::error::ErrorMessage;
use common::tasks::Task;
use domain::{Blob, LogIndex};
use history::{Contents, Entries, Index, KeyMatch, Source};
use metrics::gauge;
use storage::blobs::Source as _;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, timeout};
use traced::blocking;

use crate::metrics::UNINDEXED_BLOBS;
use crate::{ClusterStorage, FAILOVER_TIMEOUT};

/// Waking on every Raft entry would slow down a busy node. A reader that needs the index wakes it at once.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// Each reader has a thread and a cache.
const MAX_READERS: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IndexKind {
    Runs,
    Audit,
    Statements,
}

impl IndexKind {
    fn name(self) -> &'static str {
        match self {
            Self::Runs => "runs",
            Self::Audit => "audit",
            Self::Statements => "statements",
        }
    }

    fn task(self) -> Task {
        match self {
            Self::Runs => Task::RunIndex,
            Self::Audit => Task::AuditIndex,
            Self::Statements => Task::StatementIndex,
        }
    }

    /// Returns a number that changes with the sources. Cost: O(1).
    pub(crate) fn version(self, state: &ClusterState) -> u64 {
        match self {
            Self::Runs => state.history.content_hash(),
            Self::Audit => state.audit_archives.content_hash(),
            Self::Statements => state.statement_segments.content_hash(),
        }
    }

    fn sources(self, state: &ClusterState) -> BTreeSet<Source> {
        let source = |key: &LogIndex, blob| Source { key: *key, blob };
        match self {
            Self::Runs => state.history.iter().map(|(key, one)| source(key, one.records)).collect(),
            Self::Audit => state.audit_archives.iter().map(|(key, one)| source(key, one.blob)).collect(),
            Self::Statements => {
                state.statement_segments.iter().map(|(key, one)| source(key, one.blob)).collect()
            }
        }
    }
}

/// Why a source is not in its index.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum SourceError {
    /// The survey reports this, until somebody forgets the blob.
    #[error("no running node has a copy")]
    NoLiveCopy,
    #[error(transparent)]
    Io(Arc<io::Error>),
}

impl From<io::Error> for SourceError {
    fn from(error: io::Error) -> Self {
        Self::Io(Arc::new(error))
    }
}

/// What an index has.
#[derive(Debug, Clone, Default)]
pub(crate) struct Progress {
    /// The [`IndexKind::version`] that it has caught up with. None while it changes.
    pub(crate) version: Option<u64>,
    /// How many sources it has yet to try.
    pub(crate) pending: usize,
    /// The sources that could not be added, each with the reason.
    pub(crate) missing: BTreeMap<LogIndex, SourceError>,
    /// Why the file cannot be used at all.
    pub(crate) failure: Option<ErrorMessage>,
}

pub(crate) struct LocalIndex {
    pub(crate) file: Arc<Index>,
    pub(crate) progress: watch::Sender<Progress>,
    pub(crate) wake: Notify,
    readers: Arc<Semaphore>,
}

impl LocalIndex {
    /// Returns one for each [`IndexKind`], in its order.
    pub(crate) fn all_in(folder: &Path) -> [Self; 3] {
        [IndexKind::Runs, IndexKind::Audit, IndexKind::Statements].map(|kind| {
            let contents = if kind == IndexKind::Runs { Contents::Runs } else { Contents::Keys };
            Self {
                file: Arc::new(Index::new(folder.join(format!("{}.db", kind.name())), contents)),
                progress: watch::Sender::default(),
                wake: Notify::new(),
                readers: Arc::new(Semaphore::new(MAX_READERS)),
            }
        })
    }

    pub(crate) async fn read<T: Send + 'static>(
        &self,
        query: impl FnOnce(&Index) -> Result<T, history::Error> + Send + 'static,
    ) -> io::Result<T> {
        let permit = Arc::clone(&self.readers).acquire_owned().await.map_err(io::Error::other)?;
        let file = Arc::clone(&self.file);
        blocking(move || {
            let _permit = permit;
            Ok(query(&file)?)
        })
        .await
    }

    /// Tells readers first that what they read may be in between two versions.
    async fn write<T: Send + 'static>(
        &self,
        change: impl FnOnce(&Index) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        self.progress.send_modify(|progress| progress.version = None);
        let file = Arc::clone(&self.file);
        blocking(move || change(&file)).await
    }
}

/// Finds what an index is to have of a blob. Blocking.
type ReadEntries = fn(Vec<u8>) -> io::Result<Entries>;

impl ClusterStorage {
    pub(crate) fn index(&self, kind: IndexKind) -> &LocalIndex {
        &self.indexes[kind as usize]
    }

    /// Keeps an index up to date, and makes it again if it is damaged or gone, until the future is dropped.
    pub async fn keep_index(&self, kind: IndexKind, read_entries: ReadEntries) -> Infallible {
        let index = self.index(kind);
        let mut tried_at = None::<Instant>;
        loop {
            let progress = index.progress.borrow().clone();
            let may_retry = tried_at.is_none_or(|at| at.elapsed() >= RETRY_DELAY);
            let is_behind = progress.version != Some(kind.version(&self.parts.replica.state()));
            let is_due = match progress.failure {
                Some(_) => may_retry,
                None => is_behind || index.file.is_broken() || may_retry && !progress.missing.is_empty(),
            };
            if is_due {
                let progress = self
                    .parts
                    .tasks
                    .watch(kind.task(), self.update_index(kind, read_entries, tried_at.is_none()))
                    .await
                    .unwrap_or_else(|error| {
                        let pending = kind.sources(&self.parts.replica.state()).len();
                        Progress {
                            failure: Some(ErrorMessage::from_error(error)),
                            pending,
                            ..Progress::default()
                        }
                    });
                gauge!(UNINDEXED_BLOBS, "index" => kind.name())
                    .set((progress.pending + progress.missing.len()) as f64);
                index.progress.send_replace(progress);
                tried_at = Some(Instant::now());
            }
            let mut result =
                index.progress.borrow().failure.as_ref().map_or(Ok(()), |why| Err(why.to_string()));
            if index.file.has_removed_rows() && result.is_ok() {
                let file = Arc::clone(&index.file);
                let erased = blocking(move || Ok(file.erase_removed_rows()?)).await;
                result = erased.map_err(|error| format!("cannot overwrite what was removed: {error}"));
            }
            let missing = index.progress.borrow().missing.values().find_map(|why| match why {
                SourceError::NoLiveCopy => None,
                SourceError::Io(error) => Some(error.to_string()),
            });
            self.parts.tasks.record(kind.task(), &result.and(missing.map_or(Ok(()), Err)));
            let _no_reader = timeout(POLL_INTERVAL, index.wake.notified()).await;
        }
    }

    async fn update_index(
        &self,
        kind: IndexKind,
        read_entries: ReadEntries,
        is_first: bool,
    ) -> io::Result<Progress> {
        let index = self.index(kind);
        let has_file = index.file.exists() || index.file.is_broken();
        if is_first && has_file {
            // A node that starts has an older state than its index, and would remove what it needs a moment later.
            let _maybe_behind = timeout(FAILOVER_TIMEOUT, self.parts.replica.current()).await;
        }
        let state = self.parts.replica.state();
        let wanted = kind.sources(&state);
        let mut done = Progress { version: Some(kind.version(&state)), ..Progress::default() };
        drop(state);
        if wanted.is_empty() && !has_file {
            return Ok(done);
        }
        let stored = self.open_index(kind).await?;
        let surplus = Vec::from_iter(stored.difference(&wanted).copied());
        if !surplus.is_empty() {
            index.write(move |file| Ok(file.remove(&surplus)?)).await?;
        }
        let lacking = Vec::from_iter(wanted.difference(&stored).copied());
        for (pending, source) in lacking.into_iter().enumerate().rev() {
            // Readers are not woken: they wait for the version.
            index.progress.send_if_modified(|progress| {
                progress.pending = pending + 1;
                false
            });
            if let Err(error) = self.add_to_index(kind, source, read_entries).await {
                if index.file.is_broken() {
                    return Err(io::Error::other(error));
                }
                if !index.progress.borrow().missing.contains_key(&source.key) {
                    tracing::warn!(index = kind.name(), blob = hex::encode(source.blob.digest), %error, "cannot index a blob");
                }
                done.missing.insert(source.key, error);
            }
        }
        Ok(done)
    }

    async fn open_index(&self, kind: IndexKind) -> io::Result<BTreeSet<Source>> {
        let index = self.index(kind);
        if index.file.is_broken() {
            tracing::warn!(index = kind.name(), "an index is damaged or gone; making it again");
            return index.write(|file| Ok(file.open()?)).await;
        }
        let file = Arc::clone(&index.file);
        blocking(move || Ok(file.open()?)).await
    }

    async fn add_to_index(
        &self,
        kind: IndexKind,
        source: Source,
        read_entries: ReadEntries,
    ) -> Result<(), SourceError> {
        let blob = source.blob;
        // Asking lost nodes for thousands of blobs would keep the index from all others.
        if !self.has_live_copy(blob) {
            return Err(SourceError::NoLiveCopy);
        }
        let bytes = self.read_to_vec(blob, 0..blob.size).await?;
        let blobs = self.parts.blobs.clone();
        let add = move |file: &Index| {
            // The rows and the write-ahead log each take about as much as the blob.
            blobs.check_free_space(2 * blob.size)?;
            Ok(file.add(source, &read_entries(bytes)?)?)
        };
        Ok(self.index(kind).write(add).await?)
    }

    #[must_use]
    pub fn has_live_copy(&self, blob: Blob) -> bool {
        let state = self.parts.replica.state();
        state
            .copy_locations(&blob.digest)
            .iter()
            .any(|place| *place == self.local_place() || state.is_live(*place))
    }

    /// Returns the blobs that a search for these keys need not read. Without a usable index, there are none.
    pub async fn blobs_without(&self, kind: IndexKind, keys: KeyMatch) -> BTreeSet<Blob> {
        self.index(kind).read(move |file| file.blobs_without(&keys)).await.unwrap_or_default()
    }

    /// Counts the segments of old runs that this peer's index lacks.
    #[must_use]
    pub fn count_unindexed_segments(&self) -> usize {
        let progress = self.index(IndexKind::Runs).progress.borrow();
        progress.pending.max(progress.missing.len())
    }
}
