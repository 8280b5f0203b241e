//! Splits a stream of bytes into parts of known lengths.

use std::io;

use bytes::Bytes;
use futures::TryStreamExt as _;
use futures::stream::BoxStream;

/// Reads parts of known lengths from a byte stream. Reading past the end is an error.
pub struct StreamSplitter {
    pieces: BoxStream<'static, io::Result<Bytes>>,
    rest: Bytes,
}

impl StreamSplitter {
    #[must_use]
    pub fn new(pieces: BoxStream<'static, io::Result<Bytes>>) -> Self {
        Self { pieces, rest: Bytes::new() }
    }

    /// Returns between 1 and `length` bytes, without copying them.
    pub async fn read_up_to(&mut self, length: u64) -> io::Result<Bytes> {
        while self.rest.is_empty() {
            self.rest = self.pieces.try_next().await?.ok_or(io::ErrorKind::UnexpectedEof)?;
        }
        Ok(self.rest.split_to(length.min(self.rest.len() as u64) as usize))
    }

    pub async fn read_exact(&mut self, length: u64) -> io::Result<Bytes> {
        let mut all = Vec::with_capacity(length as usize);
        while (all.len() as u64) < length {
            all.extend_from_slice(&self.read_up_to(length - all.len() as u64).await?);
        }
        Ok(all.into())
    }
}
