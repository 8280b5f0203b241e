//! Downloads an object from a bucket, resuming with a new request whenever one times out or breaks.
//!
//! `object_store` limits each request to 30 seconds, including the body, and resumes only within its retry
//! limits. That is too short for a large object or a slow reader.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::TryStreamExt;
use futures::stream::BoxStream;
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, Result};

pub(crate) struct Download {
    store: Arc<dyn ObjectStore>,
    path: Path,
    /// The byte range that has not been received yet.
    rest: Range<u64>,
    body: BoxStream<'static, Result<Bytes>>,
}

impl Download {
    pub(crate) async fn start(store: Arc<dyn ObjectStore>, path: Path, range: Range<u64>) -> Result<Self> {
        let answer = store.get_opts(&path, GetOptions::new().with_range(Some(range))).await?;
        Ok(Self { store, path, rest: answer.range.clone(), body: answer.into_stream() })
    }

    /// Returns the next chunk. After a read error, resumes with a new request and fails only if that fails
    /// too.
    pub(crate) async fn next(mut self) -> Result<Option<(Bytes, Self)>> {
        let piece = match self.body.try_next().await {
            Ok(piece) => piece,
            Err(_) if self.rest.is_empty() => None,
            Err(_) => {
                self = Self::start(self.store, self.path, self.rest).await?;
                self.body.try_next().await?
            }
        };
        let Some(piece) = piece else { return Ok(None) };
        self.rest.start += piece.len() as u64;
        Ok(Some((piece, self)))
    }
}
