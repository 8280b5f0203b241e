//! Stores blobs: writes a temporary file, syncs it and renames it.

use std::fs::{self, File};
use std::io::{self, BufReader, Read, Write};

use bytes::Bytes;
use domain::Blob;
use futures::StreamExt;
use tempfile::NamedTempFile;
use tokio::sync::mpsc;

use super::sums::Summer;
use super::{BLOCK_BYTES, Blobs, ByteStream, Sums, blocking, damaged};

/// The free space is checked again after this many bytes.
const CHECK_BYTES: u64 = 1 << 20;
/// Pieces that may wait between the network and the disk.
const WAITING: usize = 8;

/// A blob that is being written. Dropping it leaves nothing behind. Blocking, and not buffered.
#[derive(Debug)]
pub struct Put {
    blobs: Blobs,
    temporary: NamedTempFile,
    summer: Summer,
}

impl Write for Put {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.summer.size % CHECK_BYTES + bytes.len() as u64 >= CHECK_BYTES {
            self.blobs.check_room(CHECK_BYTES.max(bytes.len() as u64))?;
        }
        let written = self.temporary.as_file().write(bytes)?;
        self.summer.write_all(&bytes[..written])?;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Put {
    /// Makes the blob durable. It replaces an existing copy, which may be damaged.
    pub fn finish(self) -> io::Result<Blob> {
        self.blobs.settle(self.temporary, &self.summer.finish())
    }
}

impl Blobs {
    /// Begins a blob. Blocking.
    pub fn begin(&self) -> io::Result<Put> {
        self.check_room(0)?;
        Ok(Put {
            blobs: self.clone(),
            temporary: NamedTempFile::new_in(&self.root)?,
            summer: Summer::default(),
        })
    }

    /// Stores the bytes of a reader. Blocking.
    pub fn put(&self, from: impl Read) -> io::Result<Blob> {
        let mut put = self.begin()?;
        io::copy(&mut BufReader::with_capacity(BLOCK_BYTES as usize, from), &mut put)?;
        put.finish()
    }

    /// Stores a copy of a known blob. Stores nothing if the bytes have another size or digest.
    pub async fn receive(&self, blob: Blob, mut bytes: ByteStream) -> io::Result<()> {
        let (blobs, (sender, mut pieces)) = (self.clone(), mpsc::channel::<io::Result<Bytes>>(WAITING));
        let write = blocking(move || {
            blobs.check_room(blob.size)?;
            let mut put = blobs.begin()?;
            while put.summer.size <= blob.size
                && let Some(piece) = pieces.blocking_recv()
            {
                put.write_all(&piece?)?;
            }
            let sums = put.summer.finish();
            if sums.blob() == blob {
                blobs.settle(put.temporary, &sums).map(drop)
            } else {
                Err(damaged(blob))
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

    fn settle(&self, temporary: NamedTempFile, sums: &Sums) -> io::Result<Blob> {
        temporary.as_file().sync_all()?;
        let path = self.path(&sums.blob().digest);
        let parent = path.parent().unwrap_or(&self.root);
        {
            let _moving = self.lock();
            if !parent.exists() {
                fs::create_dir_all(parent)?;
                File::open(&self.root)?.sync_all()?;
            }
            temporary.persist(&path).map_err(|e| e.error)?;
        }
        File::open(parent)?.sync_all()?;
        self.keep_sums(sums);
        Ok(sums.blob())
    }

    /// Needs no sync and may fail: checksums that are missing or damaged are computed again.
    pub(super) fn keep_sums(&self, sums: &Sums) {
        if sums.blob().size > BLOCK_BYTES
            && let Err(error) = fs::write(self.sums_path(&sums.blob().digest), sums.encode())
        {
            tracing::debug!(%error, "cannot store the checksums of a blob");
        }
    }
}
