//! Implements openraft's log storage on top of Troupe's journal. A write is acknowledged only after it is
//! synced.
//!
//! Entries and votes share one journal, so all writes that arrive during a sync share the next sync. A write
//! or sync error is passed to openraft, which then stops. Failed syncs are never retried. A full disk does
//! not stop openraft: the write waits for space instead. See docs/adr/0008.
//!
//! - `journal` appends to the files. It uses `index`, `cache` and `spare`.
//! - `record` is what is written, and `frame` is how it is checksummed.
//! - `recover` replays the files at startup, and `mark` then finds out whether the log has lost its end.
//!
//! The journal's files are *segments*. The *spare* is an empty file with allocated space, which becomes the
//! next segment. The *mark* is a small file that records how far the log was synced.

mod cache;
pub(crate) mod frame;
mod index;
mod journal;
pub(crate) mod mark;
pub(crate) mod record;
mod recover;
mod spare;

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use common::tasks::{Task, TaskBoard};
use openraft::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tokio_util::sync::CancellationToken;

use crate::disk::{SharedDisk, blocking};
use crate::metrics::{APPEND_SECONDS, SYNC_ENTRIES};
use crate::planted::{self, Bug};
use crate::types::TypeConfig;
use journal::Journal;
pub use mark::LogDoubt;
pub(crate) use mark::mark_as_copy;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogSizes {
    /// The approximate size of one log file, in bytes. Each file's space is preallocated.
    pub segment: u64,
    /// The size limit of the in-memory entry cache, in encoded bytes.
    pub cache: u64,
}

impl Default for LogSizes {
    fn default() -> Self {
        Self { segment: 64 << 20, cache: 16 << 20 }
    }
}

/// A slower sync logs a warning, because it approaches the election and lease timeouts.
const SLOW_SYNC_THRESHOLD: Duration = Duration::from_secs(1);
/// The pause between two tries of a change that finds no disk space.
const SPACE_RETRY_DELAY: Duration = Duration::from_millis(250);
/// Limits the entries that replication sends in one append request. A single larger entry is still sent.
const MAX_READ_BYTES: u64 = 4 * 1024 * 1024;

#[derive(Debug, Clone)]
pub struct LogStore {
    shared: Arc<Mutex<LogInner>>,
    open_guard: OpenGuard,
    /// Changes wait for disk space until this fires. Without it they fail at once.
    shutdown: Option<CancellationToken>,
}

/// Held by everything that may access the files. The log is closed when the last sender is dropped.
type OpenGuard = watch::Sender<()>;

#[derive(Debug)]
struct LogInner {
    disk: SharedDisk,
    journal: Journal,
    /// A sync is running. Writes that arrive now wait for the next one.
    is_syncing: bool,
    /// The writes that the next sync will cover.
    waiting: Vec<Waiter>,
    /// A background task is preallocating the next segment file.
    is_creating_spare: bool,
    /// The last preallocation has failed. Only [`LogStore::retry_preallocation`] tries again.
    spare_has_failed: bool,
    /// A background task is deleting obsolete segment files.
    is_removing: bool,
    tasks: TaskBoard,
}

impl LogStore {
    /// Opens the log in `dir` and creates the directory if needed. Blocking; needs a tokio runtime for
    /// background work.
    ///
    /// # Errors
    /// Fails if the log is damaged, except for a torn write at its end. The node must then rejoin the cluster
    /// to get its data from its peers.
    pub fn open(disk: SharedDisk, dir: &Path, sizes: LogSizes) -> io::Result<Self> {
        let journal = Journal::open(Arc::clone(&disk), dir, sizes.segment, sizes.cache)?;

        let shared = LogInner {
            disk,
            journal,
            is_syncing: false,
            waiting: Vec::new(),
            is_creating_spare: false,
            spare_has_failed: false,
            is_removing: false,
            tasks: TaskBoard::default(),
        };

        let store =
            Self { shared: Arc::new(Mutex::new(shared)), open_guard: watch::channel(()).0, shutdown: None };
        store.prepare_spare(&mut store.shared.lock());
        Ok(store)
    }

    /// Makes a change that finds no disk space wait for it, until `shutdown` fires. Failing instead would
    /// stop openraft, which gives up at the first error.
    #[must_use]
    pub fn waiting_for_space(self, shutdown: CancellationToken) -> Self {
        Self { shutdown: Some(shutdown), ..self }
    }

    /// Records the results of the log's background work on `tasks`.
    pub(crate) fn reporting_to(self, tasks: TaskBoard) -> Self {
        self.shared.lock().tasks = tasks;
        self
    }

    /// Returns whether the log's allocated space allows more entries, even on a full disk.
    #[must_use]
    pub fn has_reserve(&self) -> bool {
        self.shared.lock().journal.has_reserve()
    }

    /// Returns a channel that closes once all clones are dropped and all background work is done. Only then
    /// may the log be reopened. Openraft's shutdown does not wait for all tasks that use the log.
    #[must_use]
    pub fn watch_open(&self) -> watch::Receiver<()> {
        self.open_guard.subscribe()
    }

    /// Returns why the log may lack acknowledged entries or a vote. None if the log is believed complete.
    #[must_use]
    pub fn doubt(&self) -> Option<LogDoubt> {
        self.shared.lock().journal.doubt()
    }

    /// Syncs the log, and records durably that it is complete.
    pub(crate) async fn clear_doubt(&self) -> io::Result<()> {
        self.shared.lock().journal.clear_doubt();
        self.sync().await?;
        self.sync_mark().await
    }

    /// Syncs the log, and then writes its mark again.
    pub(crate) async fn sync(&self) -> io::Result<()> {
        self.write_and_sync(|_| Ok(())).await
    }

    pub(crate) async fn sync_mark(&self) -> io::Result<()> {
        let mark = self.shared.lock().journal.mark();
        let disk = Arc::clone(&self.shared.lock().disk);
        blocking(&*disk, move || mark.sync()).await
    }

    /// Returns why the log takes no more writes, if a write or a sync has failed.
    pub(crate) fn check_writable(&self) -> io::Result<()> {
        self.shared.lock().journal.check_writable()
    }

    /// Returns the id of the last entry, even if that entry is not synced yet.
    pub(crate) fn last(&self) -> Option<LogIdOf<TypeConfig>> {
        self.shared.lock().journal.summary().last
    }

    /// Applies `change` to the journal, and repeats it while the disk has no space for it.
    async fn write(&self, mut change: impl FnMut(&mut Journal) -> io::Result<()>) -> io::Result<()> {
        let mut has_waited = false;
        loop {
            let error = {
                let journal = &mut self.shared.lock().journal;
                match change(journal) {
                    Err(error) if journal.may_retry(&error) => error,
                    done => return done,
                }
            };

            let Some(shutdown) = &self.shutdown else { return Err(error) };
            if !has_waited {
                has_waited = true;
                tracing::error!("the log has used up its reserved space, and waits until the disk has some");
            }

            let slept = shutdown.run_until_cancelled(tokio::time::sleep(SPACE_RETRY_DELAY)).await;
            if slept.is_none() {
                return Err(error);
            }
        }
    }

    /// Applies `change` to the journal and waits until it is durable.
    async fn write_and_sync(&self, change: impl FnMut(&mut Journal) -> io::Result<()>) -> io::Result<()> {
        let (sender, synced) = oneshot::channel();
        self.write(change).await?;

        {
            let mut shared = self.shared.lock();
            shared.waiting.push(Waiter::Change(sender));
            self.start_sync(&mut shared);
        }

        synced.await.map_err(|_| io::Error::other("the log was closed before it was synced"))?
    }

    /// Starts one sync for all waiting writes. If a sync is already running, the next starts when it
    /// finishes.
    fn start_sync(&self, shared: &mut LogInner) {
        if shared.is_syncing || shared.waiting.is_empty() {
            return;
        }

        shared.is_syncing = true;
        let waiting = std::mem::take(&mut shared.waiting);
        let sync = shared.journal.begin_sync();

        let store = self.clone();
        shared.disk.spawn_blocking(Box::new(move || {
            let since = Instant::now();
            let result = if planted::is(Bug::SkipFsync) { Ok(()) } else { sync.run() };
            if since.elapsed() >= SLOW_SYNC_THRESHOLD {
                tracing::warn!(took = ?since.elapsed(), "slow disk: a sync of the log took too long");
            }

            {
                let mut shared = store.shared.lock();
                shared.journal.end_sync(&sync, &result);
                shared.is_syncing = false;
                // Start the next sync before notifying the callers, to keep the disk busy.
                store.start_sync(&mut shared);
            }

            notify_waiters(waiting, &result);
        }));
    }

    /// Creates the next file in advance, so that its space is reserved before it is needed.
    fn prepare_spare(&self, shared: &mut LogInner) {
        if shared.is_creating_spare || shared.spare_has_failed || !shared.journal.wants_spare() {
            return;
        }

        shared.is_creating_spare = true;
        let create_spare = shared.journal.spare_creator();
        let store = self.clone();
        shared.disk.spawn_blocking(Box::new(move || {
            let created = create_spare();

            let mut shared = store.shared.lock();
            shared.is_creating_spare = false;
            shared.spare_has_failed = created.is_err();
            shared.tasks.record_for(Task::LogFiles, "space for the next file", &created);
            if let Ok(spare) = created {
                shared.journal.put_spare(spare);
            }
        }));
    }

    /// Tries again to preallocate the next segment file, but only if it fits into `free_bytes`. A try that is
    /// bound to fail would fill the disk for a moment, and make the writes of others fail.
    pub(crate) fn retry_preallocation(&self, free_bytes: u64) {
        let mut shared = self.shared.lock();
        if free_bytes > shared.journal.segment_bytes() {
            shared.spare_has_failed = false;
            self.prepare_spare(&mut shared);
        }
    }

    /// Deletes obsolete segment files in the background. Only one deletion runs at a time: concurrent
    /// deletions could remove a newer file before an older one, and a log with a gap cannot be opened.
    fn remove_obsolete(&self, shared: &mut LogInner) {
        if shared.is_removing {
            return;
        }
        let Some(mut obsolete) = shared.journal.take_obsolete() else { return };

        shared.is_removing = true;
        let store = self.clone();
        shared.disk.spawn_blocking(Box::new(move || {
            let removed = obsolete.remove();

            let mut shared = store.shared.lock();
            shared.is_removing = false;
            shared.tasks.record_for(Task::LogFiles, "removal of old files", &removed);
            match removed {
                Ok(()) => store.remove_obsolete(&mut shared),
                // Keep the remaining files listed, so that the next purge retries deleting them.
                Err(_) => shared.journal.restore_obsolete(obsolete),
            }
        }));
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<EntryOf<TypeConfig>>> {
        let from = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index + 1,
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(index) => index + 1,
            Bound::Excluded(index) => *index,
            Bound::Unbounded => u64::MAX,
        };

        self.shared.lock().journal.read(from..to)
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> io::Result<Vec<EntryOf<TypeConfig>>> {
        self.shared.lock().journal.read_within(start..end, MAX_READ_BYTES)
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<TypeConfig>>> {
        Ok(self.shared.lock().journal.summary().vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let shared = self.shared.lock();
        let summary = shared.journal.summary();
        Ok(LogState { last_purged_log_id: summary.purged, last_log_id: summary.last })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<TypeConfig>) -> io::Result<()> {
        if planted::is(Bug::LoseVote) {
            return Ok(());
        }
        self.write_and_sync(|journal| journal.save_vote(*vote)).await
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<TypeConfig>>) -> io::Result<()> {
        // No sync is needed here: after a crash, an older value only means that more entries are applied
        // again.
        let mut shared = self.shared.lock();
        let Some(committed) = committed else { return Ok(()) };
        let is_in_log = shared.journal.summary().last.is_some_and(|last| committed <= last);
        if !is_in_log {
            return Ok(());
        }

        match shared.journal.save_committed(committed) {
            // An older value is harmless, so do not wait for space on a full disk: skip the record.
            Err(error) if shared.journal.may_retry(&error) => Ok(()),
            saved => saved,
        }
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogIdOf<TypeConfig>>> {
        Ok(self.shared.lock().journal.summary().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<TypeConfig>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let since = Instant::now();
        let mut unwritten = VecDeque::from_iter(entries);
        let count = unwritten.len() as u32;
        self.write(|journal| journal.append(&mut unwritten)).await?;

        let mut shared = self.shared.lock();
        let waiter = Waiter::Append { callback, since, entries: count };
        if planted::is(Bug::AnswerBeforeSync) {
            notify_waiters(vec![waiter], &Ok(()));
        } else {
            shared.waiting.push(waiter);
        }

        self.start_sync(&mut shared);
        self.prepare_spare(&mut shared);
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<TypeConfig>>) -> io::Result<()> {
        let first_removed = last.map_or(0, |last| last.index + 1);
        if self.shared.lock().journal.range().end <= first_removed {
            return Ok(());
        }

        self.write_and_sync(|journal| journal.truncate_after(last)).await
    }

    async fn purge(&mut self, up_to: LogIdOf<TypeConfig>) -> io::Result<()> {
        self.write_and_sync(|journal| journal.purge(up_to)).await?;
        self.remove_obsolete(&mut self.shared.lock());
        Ok(())
    }
}

/// A caller that waits for its write to be synced.
enum Waiter {
    /// Appended entries, with openraft's callback.
    Append { callback: IOFlushed<TypeConfig>, since: Instant, entries: u32 },
    /// A vote, a truncation or a purge.
    Change(oneshot::Sender<io::Result<()>>),
}

impl Debug for Waiter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Append { entries, .. } => {
                f.debug_struct("Append").field("entries", entries).finish_non_exhaustive()
            }
            Self::Change(_) => f.write_str("Change"),
        }
    }
}

/// Sends the sync's result to each waiter, in arrival order.
fn notify_waiters(waiting: Vec<Waiter>, result: &io::Result<()>) {
    // `io::Error` cannot be cloned.
    let copy_result = || match result {
        Ok(()) => Ok(()),
        Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
    };

    let mut synced_entries = 0;
    for waiter in waiting {
        match waiter {
            Waiter::Append { callback, since, entries } => {
                synced_entries += entries;
                metrics::histogram!(APPEND_SECONDS).record(since.elapsed());
                callback.io_completed(copy_result());
            }
            // Ignore a send error: it only means that the caller stopped waiting.
            Waiter::Change(sender) => drop(sender.send(copy_result())),
        }
    }

    if synced_entries > 0 {
        metrics::histogram!(SYNC_ENTRIES).record(synced_entries);
    }
}
