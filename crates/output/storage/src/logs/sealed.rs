//! Stores a finished log as one blob, a sealed log. Layout, little endian:
//! `[block]...[index entry]...[outline][size of the outline u64][number of blocks u64]["TROUPEL1"]`.
//!
//! Each block holds whole frames, compressed with zstd. Its index entry has seven `u64` values: compressed
//! size, end offset in the output, number of newlines, lowest and highest step, earliest and latest time. The
//! same frames always produce the same blob.

use std::fs::File;
use std::io::{self, Write};
use std::ops::Range;

use bytes::Bytes;
use domain::{AttemptId, Blob, SealedLog};
use futures::{StreamExt, stream};
use tokio::io::AsyncReadExt;
use tokio_util::io::StreamReader;

use super::LogStore;
use super::cursor::{Cursor, Selection};
use super::disk::read_all_frames;
use super::frame::MAX_ENCODED_BYTES;
use super::index::{BLOCK_BYTES, Block, TailSearch};
use super::outline::{Outline, OutlineBuilder};
use crate::blobs::{BlobWriter, Blobs, ByteStream, Source};
use traced::blocking;

const MAGIC: [u8; 8] = *b"TROUPEL1";
const FOOTER_BYTES: u64 = 24;
const ENTRY_BYTES: u64 = 7 * 8;
/// The fastest regular zstd level, because a job cannot finish until its log is sealed.
const ZSTD_LEVEL: i32 = 1;
/// How much of the blob's end is read first. It covers all of a small log, or the index and outline of a 2
/// GiB log.
const SUFFIX_BYTES: u64 = 256 * 1024;

impl LogStore {
    /// Stores the valid frames of a log as a blob. None if the log is not here. Blocking.
    pub fn seal(&self, attempt: AttemptId, blobs: &Blobs) -> io::Result<Option<SealedLog>> {
        let file = match File::open(self.log_path(attempt)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file?,
        };
        let mut writer = Writer {
            put: blobs.begin()?,
            compressor: zstd::bulk::Compressor::new(ZSTD_LEVEL)?,
            block: Block::at(0),
            frames: Vec::new(),
            index: Vec::new(),
            outliner: OutlineBuilder::default(),
        };
        let size = file.metadata()?.len();
        let frame_bytes = read_all_frames(&file, 0..size, |frame| {
            writer.block.add(frame);
            writer.outliner.push(frame);
            writer.frames.extend_from_slice(frame.encoded);
            if writer.block.stored_bytes() < BLOCK_BYTES { Ok(()) } else { writer.end_block() }
        })?;
        if frame_bytes < size {
            tracing::warn!(%attempt, size, frame_bytes, "sealing a log up to an incomplete or damaged frame");
        }
        Ok(Some(SealedLog { blob: writer.finish()?, frame_bytes }))
    }
}

struct Writer {
    put: BlobWriter,
    compressor: zstd::bulk::Compressor<'static>,
    block: Block,
    frames: Vec<u8>,
    index: Vec<u8>,
    outliner: OutlineBuilder,
}

impl Writer {
    fn end_block(&mut self) -> io::Result<()> {
        let compressed = self.compressor.compress(&self.frames)?;
        let Block { end, newlines, steps, times, .. } = std::mem::replace(&mut self.block, Block::at(0));
        let entry = [compressed.len() as u64, end, newlines, steps[0], steps[1], times[0], times[1]];
        self.index.extend(entry.into_iter().flat_map(u64::to_le_bytes));
        self.frames.clear();
        self.put.write_all(&compressed)
    }

    fn finish(mut self) -> io::Result<Blob> {
        if !self.frames.is_empty() {
            self.end_block()?;
        }
        let blocks = self.index.len() as u64 / ENTRY_BYTES;
        let outline = self.outliner.outline().encode()?;
        self.index.extend(&outline);
        self.index.extend([(outline.len() as u64).to_le_bytes(), blocks.to_le_bytes(), MAGIC].as_flattened());
        self.put.write_all(&self.index)?;
        self.put.finish()
    }
}

/// Reads frames from a sealed log. Holds the log's block index in memory.
#[derive(Debug)]
pub struct SealedReader<S> {
    source: S,
    blob: Blob,
    /// The end of the blob, kept in memory from the first read.
    suffix: Bytes,
    blocks: Vec<Block>,
    /// The outline's byte range in the blob.
    outline: Range<u64>,
}

impl<S: Source> SealedReader<S> {
    pub async fn open(source: S, blob: Blob) -> io::Result<Self> {
        let suffix = source.read_to_vec(blob, blob.size.saturating_sub(SUFFIX_BYTES)..blob.size).await?;
        let &[.., outline, count, MAGIC] = suffix.as_rchunks().1 else { return Err(unknown_format()) };
        let size = u64::from_le_bytes(count).saturating_mul(ENTRY_BYTES);
        let footer = blob.size - FOOTER_BYTES;
        let end = footer.checked_sub(u64::from_le_bytes(outline)).ok_or_else(unknown_format)?;
        let start = end.checked_sub(size).ok_or_else(unknown_format)?;
        let mut log = Self { source, blob, suffix: suffix.into(), blocks: Vec::new(), outline: end..footer };
        let mut index = Vec::new();
        log.range(start..end).await?.read_to_end(&mut index).await?;
        log.blocks = decode_index(&index, start).ok_or_else(unknown_format)?;
        Ok(log)
    }

    /// Streams the selected frames. Adjacent blocks are fetched with a single read.
    pub fn frames(mut self, selection: Selection) -> ByteStream {
        self.blocks.retain(|block| block.may_overlap(&selection));
        let runs = self.blocks.chunk_by(|one, next| one.stored.end == next.stored.start);
        let runs: Vec<_> = runs.map(<[Block]>::to_vec).collect();
        let frames = async_stream::try_stream! {
            let mut cursor = Cursor::new(selection);
            for run in runs {
                let mut bytes = self.range(run[0].stored.start..run[run.len() - 1].stored.end).await?;
                for block in run {
                    yield cursor.push(&decompress(&mut bytes, &block).await?)?.into();
                    cursor.finish()?;
                }
            }
        };
        frames.boxed()
    }

    /// Returns the output offset at which the last `lines` lines of a selection begin.
    pub async fn tail(&self, selection: Selection, lines: u64) -> io::Result<u64> {
        let mut tail = TailSearch::new(&self.blocks, selection, lines);
        while let Some(block) = tail.next_block() {
            tail.search(&decompress(&mut self.range(block.stored.clone()).await?, block).await?);
        }
        Ok(tail.offset())
    }

    pub async fn outline(&self) -> io::Result<Outline> {
        let mut encoded = Vec::new();
        self.range(self.outline.clone()).await?.read_to_end(&mut encoded).await?;
        Outline::decode(&encoded)
    }

    async fn range(&self, range: Range<u64>) -> io::Result<BlobReader> {
        let known = self.blob.size - self.suffix.len() as u64;
        Ok(StreamReader::new(match range.start.checked_sub(known) {
            Some(start) => {
                stream::iter([Ok(self.suffix.slice(start as usize..(range.end - known) as usize))]).boxed()
            }
            None => self.source.read(self.blob, range).await?,
        }))
    }
}

type BlobReader = StreamReader<ByteStream, Bytes>;

async fn decompress(from: &mut BlobReader, block: &Block) -> io::Result<Vec<u8>> {
    let mut compressed = vec![0; block.stored_bytes() as usize];
    from.read_exact(&mut compressed).await?;
    blocking(move || zstd::bulk::decompress(&compressed, BLOCK_BYTES as usize + MAX_ENCODED_BYTES)).await
}

/// Decodes a sealed log's block index. Returns None unless the block sizes add up to `total`.
fn decode_index(index: &[u8], total: u64) -> Option<Vec<Block>> {
    let mut blocks = Vec::new();
    let mut position = 0;
    for entry in index.as_chunks::<8>().0.as_chunks::<7>().0 {
        let [size, end, newlines, lowest, highest, earliest, latest] = entry.map(u64::from_le_bytes);
        let stored = (size <= 2 * BLOCK_BYTES).then(|| position..position + size)?;
        position = stored.end;
        blocks.push(Block { stored, end, newlines, steps: [lowest, highest], times: [earliest, latest] });
    }
    (position == total).then_some(blocks)
}

fn unknown_format() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the sealed log has a format that this release does not know")
}
