//! Reads log files, and follows those that are being written.
//!
//! A log is a sequence of frames. An *output offset* counts only the bytes that the job printed, while a *file
//! position* also counts the frames' headers. An index sums up the file in blocks, so that a reader who
//! wants only a part of the log can skip the other blocks. A block's `stored` is its range of file positions.
//!
//! A *selection* says which part a reader wants: from which output offset, of which step, and since which time. To
//! *follow* a log is to keep reading while it grows.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::time::Duration;

use domain::AttemptId;
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;

use super::cursor::{Cursor, Selection, damaged_frame};
use super::disk::{read_all_frames, read_frames};
use super::frame::{Frame, FrameRef};
use super::index::{BLOCK_BYTES, Block, TailSearch};
use super::outline::{Outline, OutlineBuilder};
use super::{Error, LogStore};
use crate::blobs::ByteStream;
use traced::blocking;

/// Maximum number of log indexes kept in memory. The index of a 1 GiB log takes about 128 KiB.
const MAX_INDEXES: usize = 64;
/// How often a follower checks for a writer, while the log has none but one is expected.
const WRITER_POLL: Duration = Duration::from_millis(10);

/// What is known about one log file. It grows with the file.
#[derive(Debug, Default)]
struct Index {
    blocks: Mutex<Vec<Block>>,
    outline: Mutex<PartialOutline>,
}

#[derive(Debug, Default)]
struct PartialOutline {
    builder: OutlineBuilder,
    /// The file position up to which the builder has seen the frames.
    end: u64,
}

/// An LRU cache of log file indexes, with the most recently used first.
#[derive(Debug, Default)]
pub(super) struct Indexes(Mutex<VecDeque<(AttemptId, Arc<Index>)>>);

impl Indexes {
    pub(super) fn forget(&self, attempt: AttemptId) {
        self.0.lock().retain(|(cached, _)| *cached != attempt);
    }

    fn get_or_create(&self, attempt: AttemptId) -> Arc<Index> {
        let mut cache = self.0.lock();
        let position = cache.iter().position(|(cached, _)| *cached == attempt);
        let index = match position.and_then(|position| cache.remove(position)) {
            Some((_, index)) => index,
            None => Arc::default(),
        };

        cache.push_front((attempt, Arc::clone(&index)));
        cache.truncate(MAX_INDEXES);
        index
    }
}

impl LogStore {
    /// Streams the selected frames written so far. Fails with `NotFound` if this store does not have the log.
    pub async fn frames(&self, attempt: AttemptId, selection: Selection) -> io::Result<ByteStream> {
        let reader = Reader::open(self, attempt, selection).await?;

        let stream = async_stream::try_stream! {
            let mut reader = reader.catch_up().await?;
            while !reader.pending_ranges.is_empty() {
                let frames;
                (reader, frames) = reader.read_next().await?;
                yield frames.into();
            }
        };
        Ok(stream.boxed())
    }

    /// Like [`LogStore::frames`], but keeps streaming until the log has no writer and `expects_writer`
    /// returns false.
    pub async fn follow(
        &self,
        attempt: AttemptId,
        selection: Selection,
        expects_writer: impl Fn() -> bool + Send + Sync + 'static,
    ) -> io::Result<ByteStream> {
        let store = self.clone();
        let mut reader = Reader::open(self, attempt, selection).await?;

        let stream = async_stream::try_stream! {
            loop {
                // Check for a writer before reading, so that the final read includes everything that was
                // written.
                let is_writer_expected = expects_writer();
                let writer = store.progress(attempt);

                reader = reader.catch_up().await?;
                while !reader.pending_ranges.is_empty() {
                    let frames;
                    (reader, frames) = reader.read_next().await?;
                    yield frames.into();
                }

                match writer {
                    // Wait for the next write. An error means that the writer is gone.
                    // The next iteration detects that.
                    Some(mut progress) => drop(progress.changed().await),
                    None if !is_writer_expected => break,
                    None => while expects_writer() && !store.is_growing(attempt) {
                        tokio::time::sleep(WRITER_POLL).await;
                    },
                }
            }
        };
        Ok(stream.boxed())
    }

    /// Returns the output offset at which the last `lines` lines of a selection begin.
    pub async fn tail(&self, attempt: AttemptId, selection: Selection, lines: u64) -> io::Result<u64> {
        let reader = Reader::open(self, attempt, selection).await?;
        blocking(move || {
            let blocks = reader.blocks()?;
            let mut tail = TailSearch::new(&blocks, selection, lines);
            while let Some(block) = tail.next_block() {
                let mut frames = vec![0; block.stored_bytes() as usize];
                reader.file.read_exact_at(&mut frames, block.stored.start)?;
                tail.search(&frames);
            }

            Ok(tail.offset())
        })
        .await
    }

    /// Returns the outline (table of contents) of the frames written so far.
    pub async fn outline(&self, attempt: AttemptId) -> io::Result<Outline> {
        let reader = Reader::open(self, attempt, Selection::default()).await?;
        let index = self.indexes.get_or_create(attempt);
        blocking(move || {
            let mut outline = index.outline.lock();
            read_all_frames(&reader.file, outline.end..reader.size()?, |frame| {
                outline.builder.push(frame);
                outline.end += frame.encoded.len() as u64;
                Ok(())
            })?;

            Ok(outline.builder.outline())
        })
        .await
    }
}

/// Reads the selected frames of one log file. Its methods take and return it by value, because they move it to a
/// blocking thread.
struct Reader {
    store: LogStore,
    attempt: AttemptId,
    file: File,
    /// Selects frames, and knows which part of the selection is still to come.
    cursor: Cursor,
    /// The byte ranges of the file that are still to be read.
    pending_ranges: VecDeque<Range<u64>>,
    /// Everything before this file position is pending, or has been read or skipped.
    queued_end: u64,
    /// The writer has reported that all frames before this position are complete. 0 if the log has no writer.
    committed_end: u64,
}

impl Reader {
    async fn open(store: &LogStore, attempt: AttemptId, selection: Selection) -> io::Result<Self> {
        let path = store.log_path(attempt);
        let cursor = Cursor::new(selection);
        let file = blocking(move || File::open(path)).await?;

        Ok(Self {
            store: store.clone(),
            attempt,
            file,
            cursor,
            pending_ranges: VecDeque::new(),
            queued_end: 0,
            committed_end: 0,
        })
    }

    /// Returns the file's size as its writer reports it, or None if there is no writer.
    fn committed_size(&self) -> Option<u64> {
        self.store.progress(self.attempt).map(|progress| progress.borrow().file_bytes)
    }

    /// Returns the log's size as reported by its writer, or the file size if there is no writer. Blocking.
    fn size(&self) -> io::Result<u64> {
        match self.committed_size() {
            Some(size) => Ok(size),
            None => Ok(self.file.metadata()?.len()),
        }
    }

    /// Indexes any new frames and returns the log's block summaries. Blocking.
    fn blocks(&self) -> io::Result<Vec<Block>> {
        let index = self.store.indexes.get_or_create(self.attempt);
        let mut blocks = index.blocks.lock();
        let indexed_end = |blocks: &[Block]| blocks.last().map_or(0, |last| last.stored.end);

        read_all_frames(&self.file, indexed_end(&blocks)..self.size()?, |frame| {
            let unfilled = blocks.pop_if(|last| last.stored_bytes() < BLOCK_BYTES);
            let mut block = unfilled.unwrap_or_else(|| Block::at(indexed_end(&blocks)));
            block.add(frame);
            blocks.push(block);
            Ok(())
        })?;

        Ok(blocks.clone())
    }

    /// Adds the data written since the last call to the pending ranges.
    async fn catch_up(mut self) -> io::Result<Self> {
        self.committed_end = self.committed_size().unwrap_or(0);
        blocking(move || {
            let selection = self.cursor.rest();
            let size = self.size()?;

            // The index is worth building only for the first read of a part of a large log.
            let is_first_read = self.queued_end == 0;
            let wants_whole_log = selection == Selection::default();
            if is_first_read && !wants_whole_log && size > BLOCK_BYTES {
                for block in self.blocks()? {
                    self.queued_end = block.stored.end;
                    if block.may_overlap(&selection) {
                        self.pending_ranges.push_back(block.stored);
                    }
                }
            }

            if size > self.queued_end {
                self.pending_ranges.push_back(self.queued_end..size);
                self.queued_end = size;
            }
            Ok(self)
        })
        .await
    }

    /// Reads from the first pending range, and returns the selected frames in their encoded form.
    async fn read_next(mut self) -> io::Result<(Self, Vec<u8>)> {
        blocking(move || {
            let range = self.pending_ranges.pop_front().unwrap_or(self.queued_end..self.queued_end);
            let mut frames = Vec::new();
            let bytes_read = read_frames(&self.file, range.clone(), |frame| {
                self.cursor.select(frame, &mut frames);
                Ok(())
            })?;

            let rest = range.start + bytes_read..range.end;
            if bytes_read == 0 {
                self.stop_at_unreadable_frame(range.start)?;
            } else if !rest.is_empty() {
                self.pending_ranges.push_front(rest);
            }
            Ok((self, frames))
        })
        .await
    }

    /// Handles a frame at `position` that cannot be decoded. The file's last frame may be incomplete, because its
    /// write was interrupted or is still in progress. The reader then stops before it, and the next `catch_up` tries
    /// it again. Any other such frame is damaged, which is an error.
    fn stop_at_unreadable_frame(&mut self, position: u64) -> io::Result<()> {
        let must_be_complete = position < self.committed_end || !self.pending_ranges.is_empty();
        if must_be_complete {
            return Err(damaged_frame());
        }

        self.queued_end = position;
        Ok(())
    }
}

/// A part of a log, decoded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// The frames from the requested offset onwards. The first frame is trimmed if it spans that offset.
    pub frames: Vec<Frame>,
    /// The output offset at which the next page starts.
    pub next: u64,
}

/// Decodes a log from an output offset, up to about `max_bytes` of output.
///
/// # Errors
/// [`Error::NotHere`] if the store does not have the log, or [`Error::Io`] if reading fails.
pub async fn read(store: &LogStore, attempt: AttemptId, from: u64, max_bytes: u64) -> Result<Page, Error> {
    let failed = |source| read_error(store, attempt, source);
    let mut pieces = store.frames(attempt, Selection::from_offset(from)).await.map_err(failed)?;

    let mut page = Page { frames: Vec::new(), next: from };
    while page.next - from < max_bytes
        && let Some(piece) = pieces.try_next().await.map_err(failed)?
    {
        page.frames.extend(decode_frames(&piece));
        page.next = page.frames.last().map_or(from, |last| last.offset + last.output_len());
    }
    Ok(page)
}

/// Streams a log's decoded frames from an output offset, until the log's writer closes it.
pub fn follow(
    store: LogStore,
    attempt: AttemptId,
    from: u64,
) -> impl futures::Stream<Item = Result<Frame, Error>> {
    async_stream::try_stream! {
        let failed = |source| read_error(&store, attempt, source);
        let mut pieces = store.follow(attempt, Selection::from_offset(from), || false).await.map_err(failed)?;
        while let Some(piece) = pieces.try_next().await.map_err(failed)? {
            for frame in decode_frames(&piece) {
                yield frame;
            }
        }
    }
}

fn decode_frames(frames: &[u8]) -> Vec<Frame> {
    FrameRef::all(frames).filter_map(|frame| Some(Frame::decode(frame.encoded)?.0)).collect()
}

fn read_error(store: &LogStore, attempt: AttemptId, source: io::Error) -> Error {
    match source.kind() {
        io::ErrorKind::NotFound => Error::NotHere { attempt },
        _ => Error::Io { path: store.log_path(attempt), action: "read", source },
    }
}
