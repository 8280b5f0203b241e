//! Per-block checksums for blobs. A digest can only verify a whole blob, after its last byte. Block checksums
//! also verify ranges, before any damaged byte reaches the reader.
//!
//! Encoding, little endian: one CRC-32 per block, then a CRC-32 over the blob's digest and the block
//! checksums.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use domain::Blob;
use sha2::{Digest as _, Sha256};

/// Size of a checksummed block. Part of the stored format, so it must not change.
pub const BLOCK_BYTES: u64 = 256 * 1024;

/// Builds the `InvalidData` error for a blob whose bytes fail verification.
#[must_use]
pub fn damaged_blob_error(blob: Blob) -> io::Error {
    let why = format!(
        "blob {} is damaged; a good copy replaces it by itself, and if there is none, run `troupe cluster forget-lost`",
        hex::encode(blob.digest)
    );
    io::Error::new(io::ErrorKind::InvalidData, why)
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checksums {
    blob: Blob,
    blocks: Vec<u32>,
}

impl Checksums {
    /// Returns the checksums of a blob that fits into one block, or None for a larger blob. A single block is
    /// verified by its digest, so nothing needs to be stored.
    #[must_use]
    pub fn for_single_block(blob: Blob) -> Option<Self> {
        (blob.size <= BLOCK_BYTES).then_some(Self { blob, blocks: Vec::new() })
    }

    #[must_use]
    pub fn blob(&self) -> Blob {
        self.blob
    }

    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes: Vec<u8> = self.blocks.iter().flat_map(|sum| sum.to_le_bytes()).collect();
        bytes.extend(crc32fast::hash(&[&self.blob.digest[..], &bytes].concat()).to_le_bytes());
        bytes
    }

    /// Decodes stored checksums. Returns None if they are damaged or belong to another blob.
    #[must_use]
    pub fn decode(blob: Blob, bytes: &[u8]) -> Option<Self> {
        let blocks = bytes.as_chunks().0.get(..blob.size.div_ceil(BLOCK_BYTES) as usize)?;
        let sums = Self { blob, blocks: blocks.iter().copied().map(u32::from_le_bytes).collect() };
        (sums.encode() == bytes).then_some(sums)
    }

    /// Returns the byte ranges of the blocks that overlap `range`.
    pub fn blocks_covering(&self, range: &Range<u64>) -> impl Iterator<Item = Range<u64>> + use<> {
        let size = self.blob.size;
        let end = if range.is_empty() { 0 } else { range.end.min(size).div_ceil(BLOCK_BYTES) };
        (range.start / BLOCK_BYTES..end).map(move |n| n * BLOCK_BYTES..size.min((n + 1) * BLOCK_BYTES))
    }

    /// Verifies the block at offset `start`, and returns the part of it that lies within `wanted`.
    pub fn verify(&self, start: u64, block: Bytes, wanted: &Range<u64>) -> io::Result<Bytes> {
        let is_right = match self.blob.size <= BLOCK_BYTES {
            true => Sha256::digest(&block)[..] == self.blob.digest,
            false => self.blocks.get((start / BLOCK_BYTES) as usize) == Some(&crc32fast::hash(&block)),
        };
        if is_right {
            Ok(super::slice_to_range(&block, start, wanted))
        } else {
            Err(damaged_blob_error(self.blob))
        }
    }
}

/// Computes the digest and the checksums of what is written to it.
#[derive(Debug, Default)]
pub(super) struct ChecksumWriter {
    digest: Sha256,
    block: crc32fast::Hasher,
    blocks: Vec<u32>,
    pub(super) size: u64,
}

impl ChecksumWriter {
    pub(super) fn finish(mut self) -> Checksums {
        if !self.size.is_multiple_of(BLOCK_BYTES) {
            self.blocks.push(self.block.finalize());
        }
        Checksums {
            blob: Blob { digest: self.digest.finalize().into(), size: self.size },
            blocks: self.blocks,
        }
    }
}

impl io::Write for ChecksumWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let left = (BLOCK_BYTES - self.size % BLOCK_BYTES) as usize;
        let part = &bytes[..bytes.len().min(left)];
        self.digest.update(part);
        self.block.update(part);
        self.size += part.len() as u64;
        if part.len() == left {
            self.blocks.push(std::mem::take(&mut self.block).finalize());
        }
        Ok(part.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
