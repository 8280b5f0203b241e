//! Downloads that take longer than one request may.
//!
//! The library ends each request after 30 seconds, including its body, and resumes only within its retry limits.
//! A large object or a slow reader needs more.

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
    /// What has not arrived yet.
    rest: Range<u64>,
    body: BoxStream<'static, Result<Bytes>>,
}

impl Download {
    pub(crate) async fn start(store: Arc<dyn ObjectStore>, path: Path, range: Range<u64>) -> Result<Self> {
        let answer = store.get_opts(&path, GetOptions::new().with_range(Some(range))).await?;
        Ok(Self { store, path, rest: answer.range.clone(), body: answer.into_stream() })
    }

    /// Fails only if a new request brings no bytes either.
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
