//! The files of a set-up's snapshot. Everything here blocks.
//!
//! One blob holds two tar archives, each a zstd frame: first the trees that the node moves into the container, then
//! the layer with what the set-up changed in the container itself. Unlike a cache, a snapshot keeps owners,
//! permissions and links to anywhere, because a job must not be able to tell it from the set-up.

mod edits;
mod layer;
mod stores;
mod times;
mod trees;

use std::io::{self, Write};

use memchr::memmem;

pub use edits::repeat_edits;
pub use layer::{open_layer, pack_layer};
pub use stores::is_store;
pub use times::NewTimes;
pub use trees::{FileIndex, Tree, TreeWriter, unpack_trees};

/// Begins the names of a checkout's files in the temporary directory. Each job has its own, so no snapshot has them.
pub const CREDENTIALS_PREFIX: &str = "git-credentials-";

use crate::caches::Limits;

const ZSTD_LEVEL: i32 = 3;

/// What the archives of a snapshot may contain.
#[derive(Debug, Clone, Copy)]
pub struct Rules<'a> {
    /// Applies to each archive.
    pub limits: Limits,
    /// Packing fails if the files contain this text. Empty for none.
    pub token: &'a str,
}

/// Compresses an archive, and enforces the rules on its bytes.
struct CheckedEncoder<'a, W: Write> {
    encoder: zstd::Encoder<'static, W>,
    rules: Rules<'a>,
    written: u64,
    /// The end of what was written, because the token may span two writes.
    tail: Vec<u8>,
}

impl<'a, W: Write> CheckedEncoder<'a, W> {
    fn new(to: W, rules: Rules<'a>) -> io::Result<Self> {
        Ok(Self { encoder: zstd::Encoder::new(to, ZSTD_LEVEL)?, rules, written: 0, tail: Vec::new() })
    }

    fn bytes_left(&self) -> u64 {
        self.rules.limits.bytes.saturating_sub(self.written)
    }
}

impl<W: Write> Write for CheckedEncoder<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Rules { limits, token } = self.rules;
        self.written += bytes.len() as u64;
        if self.written > limits.bytes {
            return Err(io::Error::other(format!(
                "its files exceed the {} MiB of a cache",
                limits.bytes >> 20
            )));
        }
        self.tail.extend(bytes);
        if !token.is_empty() && memmem::find(&self.tail, token.as_bytes()).is_some() {
            return Err(io::Error::other("it writes the job's token into a file"));
        }
        self.tail.drain(..self.tail.len().saturating_sub(token.len()));
        self.encoder.write_all(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
