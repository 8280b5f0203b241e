//! Reads files at explicit offsets, so that several threads can share one file handle.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use sha2::{Digest, Sha256};
use storage::blobs::{BLOCK_BYTES, ByteStream};
use traced::blocking;

fn blocks(range: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let end = range.end;
    range.step_by(BLOCK_BYTES as usize).map(move |start| start..end.min(start + BLOCK_BYTES))
}

fn read(file: &File, range: Range<u64>) -> io::Result<Bytes> {
    let mut bytes = vec![0; (range.end - range.start) as usize];
    file.read_exact_at(&mut bytes, range.start)?;
    Ok(bytes.into())
}

/// Reads the first `size` bytes of a file, one block at a time. Blocking.
pub(crate) fn pieces(file: &File, size: u64) -> impl Iterator<Item = io::Result<Bytes>> {
    blocks(0..size).map(|block| read(file, block))
}

pub(crate) fn stream(file: Arc<File>, range: Range<u64>) -> ByteStream {
    let read = move |block| {
        let file = Arc::clone(&file);
        blocking(move || read(&file, block))
    };
    futures::stream::iter(blocks(range)).then(read).boxed()
}

/// Computes a file's SHA-256 digest. Blocking.
pub(crate) fn file_digest(file: &File) -> io::Result<domain::Digest> {
    let mut digest = Sha256::new();
    for piece in pieces(file, file.metadata()?.len()) {
        digest.update(piece?);
    }
    Ok(digest.finalize().into())
}
