//! Reads a zip that is a file of an artifact, without fetching all of it. Nothing in the zip is trusted.

use std::collections::BTreeMap;
use std::io::{self, Read, Seek, SeekFrom};
use std::time::Duration;

use bytes::Bytes;
use flate2::read::DeflateDecoder;
use futures::{StreamExt, TryStreamExt, stream};
use storage::artifacts::{Entry, Reader};
use storage::blobs::ByteStream;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use zip::CompressionMethod;
use zip::read::{Config, ZipFileEntry, ZipReadOptions};
use zip::result::ZipError;
use zip::unstable::read::ZipIterable;

use crate::problem::{Code, Problem};

const MAX_ENTRIES: usize = 20_000;
const MAX_FILE_MIB: u64 = 256;
const BLOCK_BYTES: u64 = 1 << 20;
/// Limits what is fetched to list the files, and to unpack one piece of a file.
const MAX_BLOCKS_PER_TURN: usize = 16;
/// Limits the wait for a turn, and that for one block.
const TIMEOUT: Duration = Duration::from_secs(10);
const PIECE_BYTES: u64 = 256 << 10;

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("it has more than {MAX_ENTRIES} entries")]
    TooManyEntries,
    #[error("this file has more than {MAX_FILE_MIB} MiB")]
    LargeFile,
    #[error(transparent)]
    Zip(#[from] ZipError),
}

impl Error {
    fn into_problem(self) -> Problem {
        let why = match self {
            Self::Zip(ZipError::Io(error)) => error.to_string(),
            other => other.to_string(),
        };
        Problem::new(Code::Invalid, format!("cannot read the zip: {why}; download it instead"))
    }
}

pub(super) struct InnerZip {
    file: SeekableFile,
    entries: BTreeMap<String, ZipFileEntry<'static>>,
    pub(super) unusable_names: usize,
}

impl InnerZip {
    pub(super) async fn open(reader: Reader, entry: Entry) -> Result<Self, Problem> {
        let file = SeekableFile {
            reader,
            entry,
            runtime: Handle::current(),
            position: 0,
            block: None,
            blocks_left: MAX_BLOCKS_PER_TURN,
        };
        in_turn(move || Self::list(file))
            .await
            .map_err(Problem::unreadable_output)?
            .map_err(Error::into_problem)
    }

    fn list(mut file: SeekableFile) -> Result<Self, Error> {
        let mut entries = BTreeMap::new();
        let mut unusable_names = 0;
        for (index, entry) in ZipIterable::try_new(&mut file, Config::default())?.files()?.enumerate() {
            let entry = entry?;
            if index == MAX_ENTRIES {
                return Err(Error::TooManyEntries);
            }
            if entry.is_dir() {
                continue;
            }
            let path = entry.name().ok().and_then(|name| usable_path(&name));
            if path.is_none_or(|path| entries.insert(path, entry).is_some()) {
                unusable_names += 1;
            }
        }
        Ok(Self { file, entries, unusable_names })
    }

    /// Returns paths and sizes.
    pub(super) fn files(&self) -> impl Iterator<Item = (&str, u64)> {
        self.entries.iter().map(|(path, entry)| (path.as_str(), entry.size()))
    }

    pub(super) async fn read(mut self, path: &str) -> Result<Option<ByteStream>, Problem> {
        let Some(entry) = self.entries.remove(path) else { return Ok(None) };
        let file = self.file;
        let opened =
            in_turn(move || Unpacker::open(file, entry)).await.map_err(Problem::unreadable_output)?;
        let pieces = stream::try_unfold(opened.map_err(Error::into_problem)?, |mut unpacker| async move {
            in_turn(move || io::Result::Ok(unpacker.next_piece()?.map(|piece| (piece, unpacker)))).await?
        });
        Ok(Some(pieces.boxed()))
    }
}

/// Some tools for Windows separate folders with backslashes.
fn usable_path(name: &str) -> Option<String> {
    let parts = Vec::from_iter(name.split(['/', '\\']).filter(|part| !matches!(*part, "" | ".")));
    (!parts.is_empty() && !parts.contains(&"..")).then(|| parts.join("/"))
}

/// Runs work on a blocking thread. Few may do so at once, because each waits for reads that need such threads too.
async fn in_turn<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    static PERMITS: Semaphore = Semaphore::const_new(4);
    let busy = |_| io::Error::new(io::ErrorKind::TimedOut, "this node is reading too many zips");
    let permit = timeout(TIMEOUT, PERMITS.acquire()).await.map_err(busy)?.map_err(io::Error::other)?;
    traced::blocking(move || {
        let _permit = permit;
        Ok(work())
    })
    .await
}

/// Unpacks one file piece by piece. The library's reader borrows the zip, so it would hold a thread for a slow browser.
struct Unpacker {
    decoder: DeflateDecoder<io::Take<SeekableFile>>,
    is_stored: bool,
    declared_size: u64,
    declared_crc: u32,
    crc: flate2::Crc,
}

impl Unpacker {
    fn open(mut file: SeekableFile, entry: ZipFileEntry<'static>) -> Result<Self, Error> {
        if entry.size() > MAX_FILE_MIB << 20 {
            return Err(Error::LargeFile);
        }
        file.blocks_left = MAX_BLOCKS_PER_TURN;
        let is_stored = entry.compression() == CompressionMethod::Stored;
        let compressed_size = entry.compressed_size();
        let declared_size = entry.size();
        let declared_crc = entry.crc32();
        // This also refuses passwords, and compression other than Deflate.
        let start = entry.with_reader(&mut file, ZipReadOptions::new())?.data_start();
        file.position = start.ok_or(ZipError::FileNotFound)?;
        let decoder = DeflateDecoder::new(file.take(compressed_size));
        Ok(Self { decoder, is_stored, declared_size, declared_crc, crc: flate2::Crc::new() })
    }

    fn next_piece(&mut self) -> io::Result<Option<Bytes>> {
        self.decoder.get_mut().get_mut().blocks_left = MAX_BLOCKS_PER_TURN;
        let source: &mut dyn Read = if self.is_stored { self.decoder.get_mut() } else { &mut self.decoder };
        let mut piece = Vec::new();
        source.take(PIECE_BYTES).read_to_end(&mut piece)?;
        self.crc.update(&piece);
        let is_last = (piece.len() as u64) < PIECE_BYTES;
        if u64::from(self.crc.amount()) > self.declared_size || is_last && self.crc.sum() != self.declared_crc
        {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the file in the zip is damaged"));
        }
        Ok((!piece.is_empty()).then(|| piece.into()))
    }
}

/// A file of an artifact, of which one block is in memory. Blocking.
struct SeekableFile {
    reader: Reader,
    entry: Entry,
    runtime: Handle,
    position: u64,
    /// The block's offset and contents.
    block: Option<(u64, Vec<u8>)>,
    blocks_left: usize,
}

impl SeekableFile {
    fn fetch(&mut self, start: u64) -> io::Result<Vec<u8>> {
        let too_large = || io::Error::other(format!("its headers take more than {MAX_BLOCKS_PER_TURN} MiB"));
        self.blocks_left = self.blocks_left.checked_sub(1).ok_or_else(too_large)?;
        let range = start..self.entry.size.min(start + BLOCK_BYTES);
        let read = async { self.reader.read(&self.entry, range).await?.try_collect::<Vec<_>>().await };
        Ok(self.runtime.block_on(timeout(TIMEOUT, read))??.concat())
    }
}

impl Read for SeekableFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.position >= self.entry.size {
            return Ok(0);
        }
        let offset = self.position % BLOCK_BYTES;
        let start = self.position - offset;
        let bytes = match self.block.take() {
            Some((known, bytes)) if known == start => bytes,
            _ => self.fetch(start)?,
        };
        let count = bytes.get(offset as usize..).unwrap_or_default().read(buffer)?;
        self.block = Some((start, bytes));
        self.position += count as u64;
        Ok(count)
    }
}

impl Seek for SeekableFile {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::End(offset) => self.entry.size.checked_add_signed(offset),
            SeekFrom::Current(offset) => self.position.checked_add_signed(offset),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}
