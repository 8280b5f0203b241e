//! What an attempt must ask the cluster before its steps. The local copy of the state may be stale.

use domain::{Mark, Refusal};
use futures::future::BoxFuture;

/// Both requests wait for as long as the cluster has no leader, and do nothing if they were granted before.
pub trait Clearance: Send + Sync {
    /// Records the start. Call it before the first step.
    fn confirm(&self) -> BoxFuture<'_, Result<(), StartRefused>>;

    /// Records the mark, and the start too. Call it before the first step that can act outside the cluster.
    /// [`super::Task::lease`] may end earlier afterwards, and the job's machine must know that before the step starts.
    fn mark(&self, mark: Mark) -> BoxFuture<'_, Result<(), StartRefused>>;
}

/// Why an attempt may not go on.
#[derive(Debug, thiserror::Error)]
pub enum StartRefused {
    #[error("the cluster has refused to let this attempt continue: {0}")]
    ByCluster(Refusal),
    #[error("{0}")]
    TooLarge(String),
}
