//! The journal: everything the log holds, in files that are only appended to. All functions are synchronous
//! and write only to the system's cache; only the work from [`Journal::begin_sync`] waits for the disk.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use openraft::alias::{EntryOf, LogIdOf, VoteOf};

use super::cache::Cache;
use super::mark::{self, LogDoubt, MarkFile};
use super::record::{LogSummary, Record, encode_entry};
use super::{frame, recover};
use crate::disk::{DiskFile, SharedDisk};
use crate::quarantine::REPAIR_HINT;
use crate::types::TypeConfig;

#[derive(Debug, Clone)]
pub(super) struct Segment {
    /// The position of its first byte. The file is named after it.
    pub start: u64,
    pub path: PathBuf,
    pub file: Arc<dyn DiskFile>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FramePosition {
    pub at: u64,
    pub bytes: u32,
}

/// Everything in the journal: read from the disk at the start, then kept up to date.
#[derive(Debug, Default)]
pub(super) struct JournalIndex {
    pub summary: LogSummary,
    /// The index of the entry at `places[0]`.
    pub first: u64,
    pub positions: VecDeque<FramePosition>,
}

impl JournalIndex {
    /// Adds the entry after the last one.
    pub(super) fn push(&mut self, id: LogIdOf<TypeConfig>, position: FramePosition) {
        if self.positions.is_empty() {
            self.first = id.index;
        }
        self.positions.push_back(position);
        self.summary.last = Some(id);
    }

    pub(super) fn follows(&self, index: u64) -> bool {
        self.summary.last.is_none_or(|last| last.index + 1 == index)
    }

    /// Drops the entries after `last`.
    pub(super) fn truncate_after(&mut self, last: Option<LogIdOf<TypeConfig>>) {
        let kept = last.map_or(0, |last| last.index + 1).saturating_sub(self.first);
        self.positions.truncate(usize::try_from(kept).unwrap_or(usize::MAX));
        self.summary.last = last;
    }

    /// Drops the entries up to `id`, which may be beyond the last one.
    pub(super) fn purge(&mut self, id: LogIdOf<TypeConfig>) {
        let gone = (id.index + 1).saturating_sub(self.first).min(self.positions.len() as u64);
        self.positions.drain(..usize::try_from(gone).unwrap_or(usize::MAX));
        self.first = self.first.max(id.index + 1);
        self.summary.purged = Some(id);
        if self.summary.last.is_none_or(|last| last.index < id.index) {
            self.summary.last = Some(id);
        }
    }

    pub(super) fn position(&self, index: u64) -> Option<FramePosition> {
        self.positions.get(usize::try_from(index.checked_sub(self.first)?).ok()?).copied()
    }

    /// The indexes of the stored entries.
    pub(super) fn range(&self) -> std::ops::Range<u64> {
        self.first..self.first + self.positions.len() as u64
    }
}

#[derive(Debug)]
pub(super) struct Journal {
    disk: SharedDisk,
    dir: PathBuf,
    segment_bytes: u64,
    contents: JournalIndex,
    /// Oldest first. New frames go to the last one.
    segments: VecDeque<Segment>,
    /// The next file, with its space already reserved.
    spare: Option<Arc<dyn DiskFile>>,
    /// The position of the next frame.
    end: u64,
    /// Everything before this position is known to be synced.
    synced: u64,
    /// The position after the last purge or truncation. Files may be removed only once `synced` has reached
    /// it.
    last_shrink: u64,
    /// Files written since the last sync began. The last segment is not listed: it is always synced.
    unsynced: Vec<Arc<dyn DiskFile>>,
    /// Whether a file was created or renamed since the last sync began.
    directory_changed: bool,
    mark: MarkFile,
    cache: Cache,
    /// Reused by the next append.
    buffer: Vec<u8>,
    /// The error after which nothing may be written any more.
    failed: Option<String>,
}

/// The work of one sync. It runs without holding the journal.
#[derive(Debug)]
pub(super) struct PendingSync {
    disk: SharedDisk,
    files: Vec<Arc<dyn DiskFile>>,
    dir: Option<PathBuf>,
    up_to: u64,
    mark: MarkFile,
}

impl PendingSync {
    /// Blocks until everything is on the disk. Syncs the files in the order in which they were written.
    pub(super) fn run(&self) -> io::Result<()> {
        for file in &self.files {
            file.sync()?;
        }
        if let Some(dir) = &self.dir {
            self.disk.sync_dir(dir)?;
        }
        match self.mark.write() {
            // Some file systems need space to overwrite a file. A mark that is behind does no harm.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => Ok(()),
            written => written,
        }
    }
}

/// Files that the log does not need any more.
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

pub(super) const SPARE_FILE: &str = "spare";
/// An append keeps its buffer for the next one up to this size, in bytes.
const MAX_RETAINED_BUFFER_BYTES: usize = 1024 * 1024;

impl Journal {
    pub(super) fn open(
        disk: SharedDisk,
        dir: &Path,
        segment_bytes: u64,
        cache_bytes: u64,
    ) -> io::Result<Self> {
        let recovered = recover::recover(&disk, dir)?;
        let (end, summary) = (recovered.end, &recovered.contents.summary);
        let doubt = mark::check(&*disk, dir, end, summary)?;
        // A process that was killed, or whose sync failed, may have left unsynced writes in the system's
        // cache. Nobody was told of them, but they are part of the log from now on, so sync them first.
        // `tests/simulation` found this.
        recovered.segments.iter().try_for_each(|segment| segment.file.sync())?;
        disk.sync_dir(dir)?;
        let mark = MarkFile::renew(&*disk, dir, end, summary, doubt)?;
        let mut journal = Self {
            disk,
            dir: dir.to_owned(),
            segment_bytes,
            contents: recovered.contents,
            segments: recovered.segments,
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
            journal.begin_segment()?;
            journal.begin_sync().run()?;
            journal.synced = journal.end;
        }
        Ok(journal)
    }

    pub(super) fn doubt(&self) -> Option<LogDoubt> {
        self.mark.doubt()
    }

    /// The next sync writes this into the mark. Returns the mark, so that the caller can sync it then.
    pub(super) fn clear_doubt(&mut self) -> MarkFile {
        self.mark.clear_doubt();
        self.mark.clone()
    }

    pub(super) fn summary(&self) -> &LogSummary {
        &self.contents.summary
    }

    /// The indexes of the stored entries.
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
        let mut fits = |index: &u64| {
            bytes += self.contents.position(*index).map_or(0, |position| u64::from(position.bytes));
            *index == range.start || bytes <= limit
        };
        let count = range.clone().take_while(|index| fits(index)).count() as u64;
        self.read(range.start..range.start + count)
    }

    /// Reads the entries of the range that are stored.
    pub(super) fn read(&self, range: std::ops::Range<u64>) -> io::Result<Vec<EntryOf<TypeConfig>>> {
        let here = self.contents.range();
        let range = range.start.max(here.start)..range.end.min(here.end);
        range.map(|index| self.cache.get(index).map_or_else(|| self.read_one(index), Ok)).collect()
    }

    fn read_one(&self, index: u64) -> io::Result<EntryOf<TypeConfig>> {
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

    /// Appends entries after the last one. Usually needs a single write.
    pub(super) fn append(
        &mut self,
        entries: impl IntoIterator<Item = EntryOf<TypeConfig>>,
    ) -> io::Result<u32> {
        self.check()?;
        let (mut buffer, mut added, mut count) = (std::mem::take(&mut self.buffer), Vec::new(), 0);
        buffer.clear();
        let mut next = self.contents.summary.last.map(|last| last.index + 1);
        for entry in entries {
            let index = entry.log_id.index;
            if next.is_some_and(|next| next != index) {
                let why =
                    format!("entry {index} does not follow the last entry of the log; expected {next:?}");
                return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
            }
            (next, count) = (Some(index + 1), count + 1);
            let before = buffer.len();
            let mut position = self.frame(&mut buffer, |out| encode_entry(&entry, out))?;
            if self.is_full(buffer.len()) {
                // The file is full. Write the entries before this one to it and put this one into the next
                // file.
                self.write(&buffer[..before])?;
                self.index_entries(std::mem::take(&mut added));
                buffer.clear();
                self.begin_segment()?;
                position = self.frame(&mut buffer, |out| encode_entry(&entry, out))?;
            }
            added.push((entry, position));
        }
        self.write(&buffer)?;
        self.index_entries(added);
        // Keep the buffer for the next append, unless an unusually large batch made it grow.
        if buffer.capacity() <= MAX_RETAINED_BUFFER_BYTES {
            self.buffer = buffer;
        }
        Ok(count)
    }

    /// Adds written entries to the contents and the cache.
    fn index_entries(&mut self, added: Vec<(EntryOf<TypeConfig>, FramePosition)>) {
        for (entry, position) in added {
            self.contents.push(entry.log_id, position);
            self.cache.push(entry, u64::from(position.bytes));
        }
    }

    pub(super) fn save_vote(&mut self, vote: VoteOf<TypeConfig>) -> io::Result<()> {
        self.record(&Record::Vote(vote))?;
        self.contents.summary.vote = Some(vote);
        Ok(())
    }

    pub(super) fn save_committed(&mut self, committed: LogIdOf<TypeConfig>) -> io::Result<()> {
        self.record(&Record::Committed(committed))?;
        self.contents.summary.committed = Some(committed);
        Ok(())
    }

    /// Removes the entries after `last`. `last` itself stays.
    pub(super) fn truncate_after(&mut self, last: Option<LogIdOf<TypeConfig>>) -> io::Result<()> {
        self.record(&Record::Truncate(last))?;
        self.last_shrink = self.end;
        self.contents.truncate_after(last);
        self.cache.truncate_after(last);
        Ok(())
    }

    /// Removes the entries up to `id`. Once this is synced, [`Journal::take_obsolete`] gives up their files.
    pub(super) fn purge(&mut self, id: LogIdOf<TypeConfig>) -> io::Result<()> {
        self.record(&Record::Purge(id))?;
        self.last_shrink = self.end;
        self.contents.purge(id);
        self.cache.purge(id.index);
        Ok(())
    }

    /// Takes the files that are not needed any more out of the journal. Returns nothing until the removal of
    /// their entries is synced.
    pub(super) fn take_obsolete(&mut self) -> Option<ObsoleteSegments> {
        if self.synced < self.last_shrink {
            return None;
        }
        let needed =
            self.contents.positions.front().map_or(self.synced, |position| position.at.min(self.synced));
        let mut files = VecDeque::new();
        while self.segments.get(1).is_some_and(|next| next.start < needed) {
            files.extend(self.segments.pop_front());
        }
        let (disk, dir) = (Arc::clone(&self.disk), self.dir.clone());
        (!files.is_empty()).then_some(ObsoleteSegments { disk, dir, files })
    }

    /// Takes back files that could not be removed.
    pub(super) fn restore_obsolete(&mut self, mut obsolete: ObsoleteSegments) {
        obsolete.files.append(&mut self.segments);
        self.segments = obsolete.files;
    }

    fn record(&mut self, record: &Record) -> io::Result<()> {
        self.check()?;
        let mut buffer = Vec::new();
        self.frame(&mut buffer, |out| record.encode(out))?;
        if self.is_full(buffer.len()) {
            buffer.clear();
            self.begin_segment()?;
            self.frame(&mut buffer, |out| record.encode(out))?;
        }
        self.write(&buffer)
    }

    /// Appends a frame to `buffer`, which will be written at the end of the journal.
    fn frame(
        &self,
        buffer: &mut Vec<u8>,
        encode: impl FnOnce(&mut Vec<u8>) -> Result<(), codec::Error>,
    ) -> io::Result<FramePosition> {
        let at = self.end + buffer.len() as u64;
        let bytes = frame::put(buffer, at, self.synced, encode)?;
        Ok(FramePosition { at, bytes })
    }

    /// Whether `more` bytes belong in a new file. If the next file is not ready yet, the last one may grow to
    /// twice its size.
    fn is_full(&self, more: usize) -> bool {
        let length = self.segments.back().map_or(0, |last| self.end - last.start) + more as u64;
        length > self.segment_bytes && (self.spare.is_some() || length > 2 * self.segment_bytes)
    }

    /// Writes at the end. After a failed write it is unknown what reached the file, so nothing may be written
    /// after it.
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

    /// Begins the next file with the journal's current summary.
    fn begin_segment(&mut self) -> io::Result<()> {
        let path = self.dir.join(file_name(self.end));
        let created = match self.spare.take() {
            Some(file) => self.disk.rename(&self.dir.join(SPARE_FILE), &path).map(|()| file),
            None => self.disk.create(&path),
        };
        let file = created.inspect_err(|error| self.fail(error))?;
        self.unsynced.extend(self.segments.back().map(|last| Arc::clone(&last.file)));
        self.directory_changed = true;
        self.segments.push_back(Segment { start: self.end, path, file });
        let summary = Record::LogSummary(self.contents.summary.clone());
        let mut buffer = Vec::new();
        self.frame(&mut buffer, |out| summary.encode(out))?;
        self.write(&buffer)
    }

    /// Returns the work that makes everything written so far durable.
    pub(super) fn begin_sync(&mut self) -> PendingSync {
        let mut files = std::mem::take(&mut self.unsynced);
        files.extend(self.segments.back().map(|last| Arc::clone(&last.file)));
        let dir = std::mem::take(&mut self.directory_changed).then(|| self.dir.clone());
        let mark = self.mark.at(self.end, &self.contents.summary);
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

    /// Whether the next file should be prepared.
    pub(super) fn wants_spare(&self) -> bool {
        self.spare.is_none() && self.failed.is_none()
    }

    /// Returns the work that creates the next file. It blocks and runs without holding the journal.
    pub(super) fn make_spare(&self) -> impl FnOnce() -> io::Result<Arc<dyn DiskFile>> + Send + 'static {
        let (disk, path, bytes) = (Arc::clone(&self.disk), self.dir.join(SPARE_FILE), self.segment_bytes);
        move || {
            let file = disk.create(&path)?;
            let created = file.reserve(bytes).and_then(|()| file.sync());
            match created {
                Ok(()) => Ok(file),
                Err(error) => {
                    disk.remove(&path)?;
                    Err(error)
                }
            }
        }
    }

    pub(super) fn put_spare(&mut self, file: Arc<dyn DiskFile>) {
        self.spare = Some(file);
    }

    fn fail(&mut self, error: &io::Error) {
        self.failed.get_or_insert_with(|| error.to_string());
    }

    fn check(&self) -> io::Result<()> {
        match &self.failed {
            None => Ok(()),
            Some(why) => {
                Err(io::Error::other(format!("log closed for writing after an earlier error: {why}")))
            }
        }
    }
}

/// The name of the file that begins at this position. Names sort in the order of positions.
pub(super) fn file_name(start: u64) -> String {
    format!("{start:016x}.log")
}
