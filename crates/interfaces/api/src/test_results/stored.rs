//! Reads the blob with an attempt's test results.

use std::io;

use domain::{Attempt, TestResults};
use futures::TryStreamExt;
use replication::ClusterStorage;
use storage::blobs::Source as _;

/// The limits of the lists keep a blob far below this.
const MAX_RESULTS_BYTES: usize = 16 << 20;

pub(super) async fn read(storage: &ClusterStorage, attempt: &Attempt) -> io::Result<TestResults> {
    let blob = attempt.test_results().ok_or(io::ErrorKind::NotFound)?;
    let pieces: Vec<_> = storage.read(blob, 0..blob.size).await?.try_collect().await?;
    Ok(codec::decode(&pieces.concat(), MAX_RESULTS_BYTES)?)
}
