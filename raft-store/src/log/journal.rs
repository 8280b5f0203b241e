//! The journal: the append-only files that hold the Raft log and vote. Writes are synchronous but reach only
//! the page cache. The caller makes them durable by running the result of [`Journal::begin_sync`].
//!
//! Each file is a *segment*. A *log position* is a byte offset across all segments. The *spare* is an empty
//! file whose space is already allocated, and which becomes the next segment.
//!
//! Space is allocated before each write. So a full disk refuses a write as a whole, and the journal stays
//! open. Entries must leave some allocated space unused, the *vote reserve*, so that votes, truncations and
//! purges can still be written.
//!
//! The *mark* is a small file that records how far the log was synced. If the log does not match it at
//! startup, there is a *doubt*: the log may lack something that this node has acknowledged.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use openraft::alias::{EntryOf, LogIdOf, VoteOf};

use super::cache::Cache;
use super::index::{FramePosition, JournalIndex};
use super::mark::{self, LogDoubt, MarkFile};
use super::record::{LogSummary, Record, encode_entry};
use super::spare::Spare;
use super::{frame, recover};
use crate::disk::{DiskFile, SharedDisk, is_out_of_space};
use crate::quarantine::REPAIR_HINT;
use crate::types::TypeConfig;

/// The vote reserve is the size of a segment divided by this.
const VOTE_RESERVE_DIVISOR: u64 = 16;
/// On a full disk, a node refuses new entries once its unused allocated space falls below the size of a
/// segment divided by this. The remaining space is for entries that are accepted but not yet written.
const MIN_RESERVE_DIVISOR: u64 = 4;
/// A larger append buffer is freed after use, so that one big batch does not pin memory.
const MAX_RETAINED_BUFFER_BYTES: usize = 1024 * 1024;
/// Lets a record use up the space that is reserved for votes and purges.
const KEEP_NOTHING_FREE: u64 = 0;

#[derive(Debug, Clone)]
pub(super) struct Segment {
    /// The log position of the file's first byte, which is also the file's name.
    pub start: u64,
    pub path: PathBuf,
    pub file: Arc<dyn DiskFile>,
}

#[derive(Debug)]
pub(super) struct Journal {
    disk: SharedDisk,
    dir: PathBuf,
    /// The normal size of a segment.
    segment_bytes: u64,
    /// Where each entry is stored, and the summary of the log: its vote, commit index and last entry.
    contents: JournalIndex,
    /// The journal's files, oldest first. Frames are appended to the last file.
    segments: VecDeque<Segment>,
    /// How many bytes of the last segment have disk space.
    allocated: u64,
    spare: Option<Spare>,
    /// The log position at which the next frame is written.
    end: u64,
    /// Everything before this position is known to be synced.
    synced: u64,
    /// The position just after the last purge or truncation record. Files may be removed only once the log is
    /// synced up to here.
    last_shrink: u64,
    /// Full segments that still need a sync. The last segment is not listed, because every sync includes it.
    unsynced: Vec<Arc<dyn DiskFile>>,
    /// Whether a file was created or renamed since the last sync began.
    directory_changed: bool,
    mark: MarkFile,
    cache: Cache,
    /// The encoding buffer, kept between appends to avoid allocations.
    buffer: Vec<u8>,
    /// The first write or sync error. Once it is set, the journal refuses all writes.
    failed: Option<String>,
}

/// The files that one sync must flush. The sync runs without holding the journal's lock.
#[derive(Debug)]
pub(super) struct PendingSync {
    disk: SharedDisk,
    files: Vec<Arc<dyn DiskFile>>,
    /// The log's directory, if it needs a sync too.
    dir: Option<PathBuf>,
    /// The log position up to which the sync makes the log durable.
    up_to: u64,
    mark: MarkFile,
}

impl PendingSync {
    /// Syncs the files in the order in which they were written, then updates the mark. Blocking.
    pub(super) fn run(&self) -> io::Result<()> {
        for file in &self.files {
            file.sync()?;
        }
        if let Some(dir) = &self.dir {
            self.disk.sync_dir(dir)?;
        }

        match self.mark.write() {
            // Some file systems need free space even to overwrite a file. A stale mark is harmless.
            Err(error) if is_out_of_space(&error) => Ok(()),
            written => written,
        }
    }
}

/// Log files that hold only purged entries and can be deleted.
#[derive(Debug)]
pub(super) struct ObsoleteSegments {
    disk: SharedDisk,
    dir: PathBuf,
    files: VecDeque<Segment>,
}

impl ObsoleteSegments {
    /// Removes the files, oldest first and one after another, so that a crash never leaves a gap. After an
    /// error, the remaining files stay in this list. Blocking.
    pub(super) fn remove(&mut self) -> io::Result<()> {
        while let Some(oldest) = self.files.front() {
            match self.disk.remove(&oldest.path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => self.disk.sync_dir(&self.dir)?,
            }
            self.files.pop_front();
        }
        Ok(())
    }
}

impl Journal {
    /// Recovers the journal in `dir`, or creates an empty one. Blocking.
    pub(super) fn open(
        disk: SharedDisk,
        dir: &Path,
        segment_bytes: u64,
        cache_bytes: u64,
    ) -> io::Result<Self> {
        let recovered = recover::recover(&disk, dir)?;
        let end = recovered.end;
        let summary = &recovered.contents.summary;
        let doubt = mark::check(&*disk, dir, end, summary)?;

        // A killed process or a failed sync may have left unsynced writes in the page cache. They were never
        // acknowledged, but recovery has just made them part of the log, so sync them first.
        for segment in &recovered.segments {
            segment.file.sync()?;
        }
        disk.sync_dir(dir)?;
        let mark = MarkFile::renew(&*disk, dir, end, summary, doubt)?;

        let allocated = recovered.segments.back().map_or(Ok(0), |last| last.file.size())?;
        let mut journal = Self {
            disk,
            dir: dir.to_owned(),
            segment_bytes,
            contents: recovered.contents,
            segments: recovered.segments,
            allocated,
            spare: None,
            end: recovered.end,
            synced: recovered.end,
            last_shrink: recovered.end,
            unsynced: Vec::new(),
            directory_changed: false,
            mark,
            cache: Cache::new(cache_bytes),
            buffer: Vec::new(),
            failed: None,
        };

        if journal.segments.is_empty() {
            if !journal.begin_segment()? {
                return Err(io::ErrorKind::StorageFull.into());
            }
            journal.begin_sync().run()?;
            journal.synced = journal.end;
        }

        journal.spare = Spare::recover(&*journal.disk, dir, segment_bytes)?;
        if journal.spare.is_none() {
            // The log works without a spare. After a failure, `LogStore` tries again and reports the error.
            let create_spare = journal.spare_creator();
            journal.spare = create_spare().ok();
        }
        Ok(journal)
    }

    pub(super) fn doubt(&self) -> Option<LogDoubt> {
        self.mark.doubt()
    }

    /// Forgets that the log may be incomplete. The next log sync writes this to the mark file.
    pub(super) fn clear_doubt(&mut self) {
        self.mark.clear_doubt();
    }

    pub(super) fn mark(&self) -> MarkFile {
        self.mark.clone()
    }

    pub(super) fn summary(&self) -> &LogSummary {
        &self.contents.summary
    }

    /// Returns the indexes of the stored entries.
    pub(super) fn range(&self) -> std::ops::Range<u64> {
        self.contents.range()
    }

    /// Reads stored entries from the start of the range: as many as fit in `limit` bytes, but at least one.
    pub(super) fn read_within(
        &self,
        range: std::ops::Range<u64>,
        limit: u64,
    ) -> io::Result<Vec<EntryOf<TypeConfig>>> {
        let mut bytes = 0;
        let mut end = range.start;
        for index in range.clone() {
            bytes += self.contents.position(index).map_or(0, |position| u64::from(position.bytes));
            if index != range.start && bytes > limit {
                break;
            }
            end = index + 1;
        }

        self.read(range.start..end)
    }

    /// Reads the entries in the range. Indexes outside the stored log are skipped.
    pub(super) fn read(&self, range: std::ops::Range<u64>) -> io::Result<Vec<EntryOf<TypeConfig>>> {
        let stored = self.contents.range();

        let mut entries = Vec::new();
        for index in range.start.max(stored.start)..range.end.min(stored.end) {
            entries.push(match self.cache.get(index) {
                Some(entry) => entry,
                None => self.read_from_disk(index)?,
            });
        }
        Ok(entries)
    }

    fn read_from_disk(&self, index: u64) -> io::Result<EntryOf<TypeConfig>> {
        let damaged = |why: &str| {
            let why = format!(
                "entry {index} of the log in {} is damaged: {why}. {REPAIR_HINT}",
                self.dir.display()
            );
            io::Error::new(io::ErrorKind::InvalidData, why)
        };

        let position = self.contents.position(index).ok_or_else(|| damaged("its position is unknown"))?;
        let segment = self
            .segments
            .iter()
            .rfind(|segment| segment.start <= position.at)
            .ok_or_else(|| damaged("its file is missing"))?;

        let mut bytes = vec![0; position.bytes as usize];
        let offset = position.at - segment.start;
        segment.file.read_exact_at(&mut bytes, offset)?;

        match frame::scan(&bytes, segment.start, offset) {
            frame::FrameScan::Frame { body, .. } => match Record::decode(body)? {
                Record::Entry(entry) if entry.log_id.index == index => Ok(entry),
                _ => Err(damaged("found another record in its place")),
            },
            _ => Err(damaged("its bytes differ from those written")),
        }
    }

    /// Moves entries to the log, usually with a single write. After an error, `entries` holds the entries
    /// that were not appended.
    pub(super) fn append(&mut self, entries: &mut VecDeque<EntryOf<TypeConfig>>) -> io::Result<()> {
        self.check_writable()?;
        self.check_order(entries)?;

        let mut buffer = std::mem::take(&mut self.buffer);
        while !entries.is_empty() {
            let mut positions = self.frame_entries(&mut buffer, entries.iter())?;
            let began_segment = self.make_room(buffer.len(), self.vote_reserve())?;
            if began_segment {
                // A frame is valid only at the log position for which it was encoded. The new segment begins
                // with a summary record, which has moved the entries' positions, so encode them again.
                positions = self.frame_entries(&mut buffer, entries.iter().take(positions.len()))?;
            }

            self.write(&buffer)?;
            for (entry, position) in entries.drain(..positions.len()).zip(positions) {
                self.contents.push(entry.log_id, position);
                self.cache.push(entry, u64::from(position.bytes));
            }
        }

        // Keep the buffer for the next append, unless an unusually large batch made it grow.
        if buffer.capacity() <= MAX_RETAINED_BUFFER_BYTES {
            self.buffer = buffer;
        }
        Ok(())
    }

    /// Checks that the entries continue the log without a gap.
    fn check_order(&self, entries: &VecDeque<EntryOf<TypeConfig>>) -> io::Result<()> {
        let mut next = self.contents.summary.last.map(|last| last.index + 1);
        for index in entries.iter().map(|entry| entry.log_id.index) {
            if next.is_some_and(|next| next != index) {
                let why =
                    format!("entry {index} does not follow the last entry of the log; expected {next:?}");
                return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
            }
            next = Some(index + 1);
        }
        Ok(())
    }

    /// Fills `buffer` with the first entry, and as many more as fit into the last segment.
    fn frame_entries<'a>(
        &self,
        buffer: &mut Vec<u8>,
        entries: impl Iterator<Item = &'a EntryOf<TypeConfig>>,
    ) -> io::Result<Vec<FramePosition>> {
        let mut positions = Vec::new();
        buffer.clear();

        for entry in entries {
            let before = buffer.len();
            let position = self.put_frame(buffer, |out| encode_entry(entry, out))?;

            let is_first = positions.is_empty();
            if !is_first && self.needs_new_segment(buffer.len()) {
                buffer.truncate(before);
                break;
            }

            positions.push(position);
        }
        Ok(positions)
    }

    pub(super) fn save_vote(&mut self, vote: VoteOf<TypeConfig>) -> io::Result<()> {
        self.write_record(&Record::Vote(vote), KEEP_NOTHING_FREE)?;
        self.contents.summary.vote = Some(vote);
        Ok(())
    }

    pub(super) fn save_committed(&mut self, committed: LogIdOf<TypeConfig>) -> io::Result<()> {
        self.write_record(&Record::Committed(committed), self.vote_reserve())?;
        self.contents.summary.committed = Some(committed);
        Ok(())
    }

    /// Removes the entries after `last`. `last` itself stays.
    pub(super) fn truncate_after(&mut self, last: Option<LogIdOf<TypeConfig>>) -> io::Result<()> {
        self.write_record(&Record::Truncate(last), KEEP_NOTHING_FREE)?;
        self.last_shrink = self.end;
        self.contents.truncate_after(last);
        self.cache.truncate_after(last);
        Ok(())
    }

    /// Purges the entries up to and including `id`. After the next sync, [`Journal::take_obsolete`] returns
    /// the files that can be deleted.
    pub(super) fn purge(&mut self, id: LogIdOf<TypeConfig>) -> io::Result<()> {
        self.write_record(&Record::Purge(id), KEEP_NOTHING_FREE)?;
        self.last_shrink = self.end;
        self.contents.purge(id);
        self.cache.purge(id.index);
        Ok(())
    }

    /// Detaches the files that hold only purged entries, so that the caller can delete them. Returns None
    /// until the latest purge or truncation is synced.
    pub(super) fn take_obsolete(&mut self) -> Option<ObsoleteSegments> {
        if self.synced < self.last_shrink {
            return None;
        }

        let first_entry = self.contents.positions.front();
        let needed_from = first_entry.map_or(self.synced, |position| position.at.min(self.synced));

        // A segment ends where the next one starts. The last segment always stays.
        let mut files = VecDeque::new();
        while self.segments.get(1).is_some_and(|next| next.start < needed_from) {
            files.extend(self.segments.pop_front());
        }

        let disk = Arc::clone(&self.disk);
        let dir = self.dir.clone();
        (!files.is_empty()).then_some(ObsoleteSegments { disk, dir, files })
    }

    /// Puts back files whose deletion failed, so that a later purge retries it.
    pub(super) fn restore_obsolete(&mut self, mut obsolete: ObsoleteSegments) {
        obsolete.files.append(&mut self.segments);
        self.segments = obsolete.files;
    }

    /// Writes one record, if `keep_free` bytes of allocated space remain after it.
    fn write_record(&mut self, record: &Record, keep_free: u64) -> io::Result<()> {
        self.check_writable()?;

        let mut buffer = Vec::new();
        self.put_frame(&mut buffer, |out| record.encode(out))?;
        let began_segment = self.make_room(buffer.len(), keep_free)?;
        if began_segment {
            // The record's log position has moved, so its frame must be encoded again.
            buffer.clear();
            self.put_frame(&mut buffer, |out| record.encode(out))?;
        }

        self.write(&buffer)
    }

    /// Appends a frame to `buffer`, which will be written at the end of the journal.
    fn put_frame(
        &self,
        buffer: &mut Vec<u8>,
        encode: impl FnOnce(&mut Vec<u8>) -> Result<(), codec::Error>,
    ) -> io::Result<FramePosition> {
        let at = self.end + buffer.len() as u64;
        let bytes = frame::put(buffer, at, self.synced, encode)?;
        Ok(FramePosition { at, bytes })
    }

    /// Whether writing `more` bytes requires a new segment. While no spare file is ready, the current segment
    /// may grow to twice the normal size.
    fn needs_new_segment(&self, more: usize) -> bool {
        let length = self.last_segment_bytes() + more as u64;
        let limit = if self.spare.is_some() { self.segment_bytes } else { 2 * self.segment_bytes };
        length > limit
    }

    fn last_segment_bytes(&self) -> u64 {
        self.segments.back().map_or(0, |last| self.end - last.start)
    }

    fn vote_reserve(&self) -> u64 {
        self.segment_bytes / VOTE_RESERVE_DIVISOR
    }

    /// Returns whether the allocated space allows more entries, even on a full disk.
    pub(super) fn has_reserve(&self) -> bool {
        let in_spare = self.spare.as_ref().map_or(0, |spare| spare.bytes);
        let in_last_segment = self.allocated.saturating_sub(self.last_segment_bytes());
        in_last_segment + in_spare >= self.segment_bytes / MIN_RESERVE_DIVISOR
    }

    /// Returns whether `error` only means that a change has to wait for disk space.
    pub(super) fn may_retry(&self, error: &io::Error) -> bool {
        self.failed.is_none() && is_out_of_space(error)
    }

    /// Allocates space for `more` bytes, with `keep_free` bytes after them. Returns whether a new segment has
    /// begun, which changes the position of the next frame.
    fn make_room(&mut self, more: usize, keep_free: u64) -> io::Result<bool> {
        let mut began_segment = self.needs_new_segment(more) && self.begin_segment()?;

        loop {
            // A spare has room for votes, so nothing else needs to be kept free.
            let extra = if self.spare.is_some() { 0 } else { keep_free };
            if self.allocate(more as u64 + extra) {
                return Ok(began_segment);
            }

            // The disk is full. Only the spare still has space.
            if self.spare.is_none() || !self.begin_segment()? {
                return Err(io::ErrorKind::StorageFull.into());
            }
            began_segment = true;
        }
    }

    /// Extends the last segment by `more` bytes, unless they are allocated already. Returns false if the disk
    /// is full.
    fn allocate(&mut self, more: u64) -> bool {
        let needed = self.last_segment_bytes() + more;
        if needed <= self.allocated {
            return true;
        }

        let Some(last) = self.segments.back() else { return true };
        match last.file.reserve(self.allocated..needed) {
            Ok(()) => self.allocated = needed,
            Err(error) if is_out_of_space(&error) => return false,
            // Some file systems cannot allocate in advance. On a failing disk, the write fails too.
            Err(_) => {}
        }
        true
    }

    /// Appends `buffer` to the last segment. A failure closes the journal for writing, because it is unknown
    /// how much reached the file.
    fn write(&mut self, buffer: &[u8]) -> io::Result<()> {
        let Some(segment) = self.segments.back() else {
            return Err(io::Error::other("the journal has no open file"));
        };

        if let Err(error) = segment.file.write_all_at(buffer, self.end - segment.start) {
            self.fail(&error);
            return Err(error);
        }

        self.end += buffer.len() as u64;
        Ok(())
    }

    /// Starts a new segment, and writes the current log summary as its first record. Returns false if the
    /// disk has no space for that.
    fn begin_segment(&mut self) -> io::Result<bool> {
        let path = self.dir.join(file_name(self.end));
        let summary = Record::LogSummary(self.contents.summary.clone());
        let mut buffer = Vec::new();
        self.put_frame(&mut buffer, |out| summary.encode(out))?;

        let created = match &self.spare {
            Some(spare) => spare.rename(&*self.disk, &path),
            None => self.create_segment(&path, buffer.len() as u64),
        };
        let file = match created {
            Err(error) if is_out_of_space(&error) => return Ok(false),
            created => created.inspect_err(|error| self.fail(error))?,
        };

        self.spare = None;
        self.allocated = file.size().inspect_err(|error| self.fail(error))?;
        self.unsynced.extend(self.segments.back().map(|last| Arc::clone(&last.file)));
        self.directory_changed = true;
        self.segments.push_back(Segment { start: self.end, path, file });

        self.write(&buffer)?;
        Ok(true)
    }

    /// Creates a segment when there is no spare, and allocates space for its first record. Every segment but
    /// the journal's first also gets a vote reserve, because the previous segment's can no longer be used.
    fn create_segment(&self, path: &Path, first_record_bytes: u64) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.disk.create(path)?;

        let for_votes = if self.segments.is_empty() { 0 } else { self.vote_reserve() };
        match file.reserve(0..first_record_bytes + for_votes) {
            Err(error) if is_out_of_space(&error) => {
                self.disk.remove(path)?;
                Err(error)
            }
            // Other errors are ignored, as in `allocate`.
            _ => Ok(file),
        }
    }

    /// Prepares a sync of everything written so far. The caller runs it and reports the result to `end_sync`.
    pub(super) fn begin_sync(&mut self) -> PendingSync {
        let mut files = std::mem::take(&mut self.unsynced);
        files.extend(self.segments.back().map(|last| Arc::clone(&last.file)));
        let dir = std::mem::take(&mut self.directory_changed).then(|| self.dir.clone());

        let mark = self.mark.updated(self.end, &self.contents.summary);
        PendingSync { disk: Arc::clone(&self.disk), files, dir, up_to: self.end, mark }
    }

    /// Records the result of a sync. After a failed sync the contents of the disk are unknown, so nothing may
    /// be written any more.
    pub(super) fn end_sync(&mut self, sync: &PendingSync, result: &io::Result<()>) {
        match result {
            Ok(()) => self.synced = self.synced.max(sync.up_to),
            Err(error) => self.fail(error),
        }
    }

    pub(super) fn wants_spare(&self) -> bool {
        self.spare.is_none() && self.failed.is_none()
    }

    /// Returns a blocking closure that preallocates the next segment file. Run it without the journal's lock.
    pub(super) fn spare_creator(&self) -> impl FnOnce() -> io::Result<Spare> + Send + 'static {
        let disk = Arc::clone(&self.disk);
        let dir = self.dir.clone();
        let bytes = self.segment_bytes;
        move || Spare::create(&*disk, &dir, bytes)
    }

    pub(super) fn put_spare(&mut self, spare: Spare) {
        self.spare = Some(spare);
    }

    pub(super) fn segment_bytes(&self) -> u64 {
        self.segment_bytes
    }

    /// Closes the journal for writing.
    fn fail(&mut self, error: &io::Error) {
        self.failed.get_or_insert_with(|| error.to_string());
    }

    pub(super) fn check_writable(&self) -> io::Result<()> {
        match &self.failed {
            None => Ok(()),
            Some(why) => {
                Err(io::Error::other(format!("log closed for writing after an earlier error: {why}")))
            }
        }
    }
}

/// Returns the name of the segment that begins at log position `start`. Names sort by position.
pub(super) fn file_name(start: u64) -> String {
    format!("{start:016x}.log")
}
