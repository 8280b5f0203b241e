//! Writes an artifact's data blob and manifest blob in one pass over its files. Blocking.

use std::io::{self, Read, Write};

use domain::Pack;
use sha2::{Digest as _, Sha256};
use zstd::bulk::Compressor;

use super::manifest::{BLOCK_BYTES, Encoder, Entry};
use super::threads::WriteBehind;
use super::{Error, Limits, io_error};
use crate::blobs::{BlobWriter, Blobs};

/// zstd's default compression level.
const ZSTD_LEVEL: i32 = 3;
const READ_BYTES: usize = 256 * 1024;
/// After an incompressible block, a sample of this size is tested before the next block is compressed.
const SAMPLE_BYTES: usize = 16 * 1024;

/// Called with the data blob's size as it grows. Returning an error aborts the upload.
pub type ProgressCallback = Box<dyn Fn(u64) -> io::Result<()> + Send>;

/// Writes files into an artifact's blobs. If it is dropped before it finishes, nothing is stored.
pub(super) struct Packer<'a> {
    blobs: &'a Blobs,
    limits: Limits,
    data: WriteBehind<BlockWriter>,
    manifest: Encoder,
    bytes: u64,
    buffer: Vec<u8>,
}

impl<'a> Packer<'a> {
    pub(super) fn new(blobs: &'a Blobs, limits: Limits, watcher: ProgressCallback) -> Result<Self, Error> {
        let data = BlockWriter::new(blobs, watcher).and_then(|to| WriteBehind::new(to, BLOCK_BYTES as usize));
        let data = data.map_err(store_error)?;
        Ok(Self { blobs, limits, data, manifest: Encoder::default(), bytes: 0, buffer: vec![0; READ_BYTES] })
    }

    /// Appends a file. Files must be added in path order. `unreadable` converts a read error from `from`.
    pub(super) fn add(
        &mut self,
        path: &str,
        mode: u32,
        mut from: impl Read,
        unreadable: impl Fn(io::Error) -> Error,
    ) -> Result<(), Error> {
        let position = self.bytes;
        let mut digest = Sha256::new();
        let mut crc = crc32fast::Hasher::new();
        loop {
            let read = from.read(&mut self.buffer).map_err(&unreadable)?;
            self.bytes += read as u64;
            self.limits.check(self.manifest.files + 1, self.bytes)?;
            if read == 0 {
                break;
            }
            digest.update(&self.buffer[..read]);
            crc.update(&self.buffer[..read]);
            self.data.write_all(&self.buffer[..read]).map_err(store_error)?;
        }
        let size = self.bytes - position;
        let digest = digest.finalize().into();
        let crc = crc.finalize();
        let file = Entry { path: path.to_owned(), size, mode: mode & 0o777, digest, crc, position };
        self.manifest.add(&file).map_err(store_error)
    }

    pub(super) fn finish(self) -> Result<Pack, Error> {
        let store = || {
            let blocks = self.data.finish()?;
            let data = blocks.put.finish()?;
            let files = self.manifest.files as u64;
            let mut manifest = self.blobs.begin()?;
            self.manifest.finish(&blocks.lengths, &mut manifest)?;
            Ok(Pack { manifest: manifest.finish()?, data, files, bytes: self.bytes })
        };
        store().map_err(store_error)
    }
}

fn store_error(source: io::Error) -> Error {
    io_error("the artifact", "store", source)
}

/// Stores each write as one block.
struct BlockWriter {
    put: BlobWriter,
    watcher: ProgressCallback,
    compressor: Compressor<'static>,
    compressed: Vec<u8>,
    lengths: Vec<u32>,
    stored: u64,
}

impl BlockWriter {
    fn new(blobs: &Blobs, watcher: ProgressCallback) -> io::Result<Self> {
        let compressed = Vec::with_capacity(zstd::zstd_safe::compress_bound(BLOCK_BYTES as usize));
        let put = blobs.begin()?;
        let compressor = Compressor::new(ZSTD_LEVEL)?;
        Ok(Self { put, watcher, compressor, compressed, lengths: Vec::new(), stored: 0 })
    }

    fn try_compress(&mut self, bytes: &[u8]) -> io::Result<bool> {
        Ok(self.compressor.compress_to_buffer(bytes, &mut self.compressed)? < bytes.len())
    }
}

impl Write for BlockWriter {
    fn write(&mut self, block: &[u8]) -> io::Result<usize> {
        let is_promising = self.lengths.last() != Some(&(BLOCK_BYTES as u32))
            || self.try_compress(&block[block.len().saturating_sub(SAMPLE_BYTES)..])?;
        let stored = if is_promising && self.try_compress(block)? { &self.compressed } else { block };
        self.stored += stored.len() as u64;
        (self.watcher)(self.stored)?;
        self.put.write_all(stored)?;
        self.lengths.push(stored.len() as u32);
        Ok(block.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
