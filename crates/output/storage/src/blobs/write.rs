//! Stores blobs: writes a temporary file, syncs it and renames it.

use std::fs::{self, File};
use std::io::{self, BufReader, Read, Write};

use bytes::Bytes;
use domain::Blob;
use futures::StreamExt;
use tempfile::NamedTempFile;
use tokio::sync::mpsc;

use super::checksums::ChecksumWriter;
use super::{BLOCK_BYTES, Blobs, ByteStream, Checksums, damaged_blob_error};
use traced::blocking;

/// A writer checks the free disk space again after writing this many bytes.
const SPACE_CHECK_INTERVAL_BYTES: u64 = 1 << 20;
/// Maximum number of received chunks that wait to be written to disk.
const QUEUED_PIECES: usize = 8;

/// Writes a new blob. If it is dropped before it finishes, nothing is stored. Blocking and unbuffered.
#[derive(Debug)]
pub struct BlobWriter {
    blobs: Blobs,
    temporary: NamedTempFile,
    checksum_writer: ChecksumWriter,
}

impl Write for BlobWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.checksum_writer.size % SPACE_CHECK_INTERVAL_BYTES + bytes.len() as u64
            >= SPACE_CHECK_INTERVAL_BYTES
        {
            self.blobs.check_free_space(SPACE_CHECK_INTERVAL_BYTES.max(bytes.len() as u64))?;
        }
        let written = self.temporary.as_file().write(bytes)?;
        self.checksum_writer.write_all(&bytes[..written])?;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl BlobWriter {
    /// Syncs the blob to disk and moves it into place. Replaces any existing copy, in case that is damaged.
    pub fn finish(self) -> io::Result<Blob> {
        self.blobs.persist(self.temporary, &self.checksum_writer.finish())
    }
}

impl Blobs {
    /// Starts writing a new blob. Blocking.
    pub fn begin(&self) -> io::Result<BlobWriter> {
        self.check_free_space(0)?;
        Ok(BlobWriter {
            blobs: self.clone(),
            temporary: NamedTempFile::new_in(&self.root)?,
            checksum_writer: ChecksumWriter::default(),
        })
    }

    /// Stores everything that `from` yields as a blob. Blocking.
    pub fn put(&self, from: impl Read) -> io::Result<Blob> {
        let mut put = self.begin()?;
        io::copy(&mut BufReader::with_capacity(BLOCK_BYTES as usize, from), &mut put)?;
        put.finish()
    }

    /// Stores a copy of a known blob. Stores nothing if the bytes have another size or digest.
    pub async fn receive(&self, blob: Blob, mut bytes: ByteStream) -> io::Result<()> {
        let blobs = self.clone();
        let (sender, mut pieces) = mpsc::channel::<io::Result<Bytes>>(QUEUED_PIECES);
        let write = blocking(move || {
            blobs.check_free_space(blob.size)?;
            let mut put = blobs.begin()?;
            while put.checksum_writer.size <= blob.size
                && let Some(piece) = pieces.blocking_recv()
            {
                put.write_all(&piece?)?;
            }
            let sums = put.checksum_writer.finish();
            if sums.blob() == blob {
                blobs.persist(put.temporary, &sums).map(drop)
            } else {
                Err(damaged_blob_error(blob))
            }
        });
        let read = async move {
            while let Some(piece) = bytes.next().await
                && sender.send(piece).await.is_ok()
            {}
            Ok(())
        };
        tokio::try_join!(write, read).map(drop)
    }

    fn persist(&self, temporary: NamedTempFile, sums: &Checksums) -> io::Result<Blob> {
        temporary.as_file().sync_all()?;
        let path = self.path(&sums.blob().digest);
        let parent = path.parent().unwrap_or(&self.root);
        {
            let _moving = self.directory_lock.lock();
            if !parent.exists() {
                fs::create_dir_all(parent)?;
                File::open(&self.root)?.sync_all()?;
            }
            temporary.persist(&path).map_err(|e| e.error)?;
        }
        File::open(parent)?.sync_all()?;
        self.store_checksums(sums);
        Ok(sums.blob())
    }

    /// Writes a blob's checksum file, best effort and without syncing. Missing or damaged checksums are
    /// recomputed.
    pub(super) fn store_checksums(&self, sums: &Checksums) {
        if sums.blob().size > BLOCK_BYTES
            && let Err(error) = fs::write(self.sums_path(&sums.blob().digest), sums.encode())
        {
            tracing::debug!(%error, "cannot store the checksums of a blob");
        }
    }
}
