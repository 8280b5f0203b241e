//! Reads ranges of blobs, and verifies each block before it is passed on.

use std::fs::{self, File};
use std::io::{self, BufReader};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;
use domain::Blob;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};

use super::checksums::ChecksumWriter;
use super::{BLOCK_BYTES, Blobs, Checksums, damaged_blob_error};
use traced::blocking;

/// Number of blocks read concurrently, so that disk reads overlap with the consumer's work.
const READ_AHEAD_BLOCKS: usize = 3;

/// A stream of bytes. An error ends it and tells the reader that the data is incomplete.
pub type ByteStream = BoxStream<'static, io::Result<Bytes>>;

/// A source of blobs: one node's disk, or the whole cluster.
pub trait Source: Send + Sync + 'static {
    /// Streams a verified byte range of a blob. The range is clamped to the blob's size. Fails with
    /// `NotFound` if the blob no longer exists.
    fn read(&self, blob: Blob, range: Range<u64>) -> BoxFuture<'_, io::Result<ByteStream>>;

    /// Reads a small range into memory.
    fn read_to_vec(&self, blob: Blob, range: Range<u64>) -> BoxFuture<'_, io::Result<Vec<u8>>> {
        async move {
            let mut pieces = self.read(blob, range).await?;
            let mut all = Vec::new();
            while let Some(piece) = pieces.next().await {
                all.extend_from_slice(&piece?);
            }
            Ok(all)
        }
        .boxed()
    }
}

impl Source for Blobs {
    /// Streams a byte range of a local blob. Fails with `InvalidData` if the blob is damaged.
    fn read(&self, blob: Blob, range: Range<u64>) -> BoxFuture<'_, io::Result<ByteStream>> {
        let blobs = self.clone();
        let path = self.path(&blob.digest);
        async move {
            let file = blocking(move || File::open(path)).await?;
            let bytes = async_stream::try_stream! {
                // Load the checksums inside the stream, because that is slow if they have to be computed
                // first.
                let open = Arc::new(blocking(move || OpenBlob::new(file, blobs.checksums(blob)?)).await?);
                let reads = open.sums.blocks_covering(&range).map(move |block| {
                    let open = Arc::clone(&open);
                    let range = range.clone();
                    blocking(move || open.read(&block, &range))
                });
                for await part in futures::stream::iter(reads).buffered(READ_AHEAD_BLOCKS) {
                    yield part?;
                }
            };
            Ok(bytes.boxed())
        }
        .boxed()
    }
}

/// Returns the part of `piece` that lies within `wanted`. `start` is the piece's own offset.
#[must_use]
pub fn slice_to_range(piece: &Bytes, start: u64, wanted: &Range<u64>) -> Bytes {
    let within = |offset: u64| offset.saturating_sub(start).min(piece.len() as u64) as usize;
    piece.slice(within(wanted.start)..within(wanted.end))
}

impl Blobs {
    /// Returns a blob's block checksums. If none are stored, computes them and verifies the digest. Blocking.
    pub fn checksums(&self, blob: Blob) -> io::Result<Checksums> {
        let stored = || Checksums::decode(blob, &fs::read(self.sums_path(&blob.digest)).ok()?);
        if let Some(sums) = Checksums::for_single_block(blob).or_else(stored) {
            return Ok(sums);
        }
        let file = File::open(self.path(&blob.digest))?;
        let mut checksum_writer = ChecksumWriter::default();
        io::copy(&mut BufReader::with_capacity(BLOCK_BYTES as usize, file), &mut checksum_writer)?;
        let sums = checksum_writer.finish();
        if sums.blob() != blob {
            return Err(damaged_blob_error(blob));
        }
        self.store_checksums(&sums);
        Ok(sums)
    }

    /// Verifies all blocks. Blocking.
    pub(super) fn check(&self, blob: Blob) -> io::Result<()> {
        let open = OpenBlob::new(File::open(self.path(&blob.digest))?, self.checksums(blob)?)?;
        let all = 0..blob.size;
        open.sums.blocks_covering(&all).try_for_each(|block| open.read(&block, &all).map(drop))
    }
}

struct OpenBlob {
    file: File,
    sums: Checksums,
}

impl OpenBlob {
    fn new(file: File, sums: Checksums) -> io::Result<Self> {
        let blob = sums.blob();
        if file.metadata()?.len() != blob.size {
            return Err(damaged_blob_error(blob));
        }
        // Verify an empty blob here, because it has no blocks to verify later.
        if blob.size == 0 {
            sums.verify(0, Bytes::new(), &(0..0))?;
        }
        Ok(Self { file, sums })
    }

    fn read(&self, block: &Range<u64>, wanted: &Range<u64>) -> io::Result<Bytes> {
        let mut bytes = vec![0; (block.end - block.start) as usize];
        self.file.read_exact_at(&mut bytes, block.start)?;
        self.sums.verify(block.start, bytes.into(), wanted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const B: u64 = BLOCK_BYTES;

    fn content(size: u64) -> Vec<u8> {
        (0..size).map(|n| (n % 251) as u8).collect()
    }

    #[tokio::test]
    async fn ranges_are_read_also_without_stored_checksums() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let blobs = Blobs::new(dir.path().to_owned());
        for size in [0, 1, B - 1, B, B + 1, 3 * B] {
            let whole = content(size);
            let blob = blobs.put(&whole[..])?;
            for range in [0..u64::MAX, 0..0, 1..2, B - 1..B + 1, B..2 * B, size..size + 1] {
                let wanted = &whole[range.start.min(size) as usize..range.end.min(size) as usize];
                assert!(blobs.read_to_vec(blob, range.clone()).await? == wanted, "{size} {range:?}");
                fs::write(blobs.sums_path(&blob.digest), [0; 16])?;
            }
        }
        Ok(())
    }

    #[tokio::test]
    async fn damaged_byte_is_never_passed_on() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let blobs = Blobs::new(dir.path().to_owned());
        for whole in [1, B, 2 * B + 1].map(content) {
            let short = &whole[..whole.len() - 1];
            for bad in [[&whole[..], &[7]].concat(), short.to_vec(), [short, &[255]].concat()] {
                let blob = blobs.put(&whole[..])?;
                assert!(blobs.has(blob)?, "storing it again replaces a damaged copy");
                fs::write(blobs.path(&blob.digest), bad)?;
                let mut parts: Vec<_> = blobs.read(blob, 0..blob.size).await?.collect().await;
                assert!(
                    matches!(parts.pop(), Some(Err(error)) if error.kind() == io::ErrorKind::InvalidData)
                );
                assert!(short.starts_with(&parts.into_iter().collect::<io::Result<Vec<_>>>()?.concat()));
                assert!(!blobs.has(blob)?);
            }
        }
        Ok(())
    }

    #[tokio::test]
    async fn wrong_bytes_and_full_disks_leave_nothing_behind() -> io::Result<()> {
        let from = tempfile::tempdir()?;
        let to = tempfile::tempdir()?;
        let blob = Blobs::new(from.path().to_owned()).put(&b"right"[..])?;
        let bytes = |text: &'static str| futures::stream::iter([Ok(text.into())]).boxed();
        let blobs = Blobs::new(to.path().to_owned());
        for wrong in ["wrong", "righ", "right!"] {
            assert_eq!(
                blobs.receive(blob, bytes(wrong)).await.map_err(|e| e.kind()),
                Err(io::ErrorKind::InvalidData)
            );
        }
        let full = blobs.clone().with_reserve(u64::MAX).receive(blob, bytes("right")).await;
        assert_eq!(full.map_err(|e| e.kind()), Err(io::ErrorKind::StorageFull));
        assert_eq!(fs::read_dir(to.path())?.count(), 0);
        blobs.receive(blob, bytes("right")).await?;
        assert!(blobs.has(blob)?);
        Ok(())
    }
}
