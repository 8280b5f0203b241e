//! The query layer. Handlers and pages read the replicated state only through [`Queries`], so this is the one
//! place that decides what a caller may see.

mod records;
mod views;

use std::sync::Arc;

use domain::{ClusterState, TokenId};
use tokio::sync::Semaphore;

use crate::problem::Problem;

/// One snapshot of the replicated state, as one caller sees it. Cheap to clone.
#[derive(Clone)]
pub struct Queries {
    state: Arc<ClusterState>,
    /// The caller's token. `None` for a request without a token, such as a webhook.
    viewer: Option<TokenId>,
}

impl Queries {
    pub(crate) fn new(state: Arc<ClusterState>, viewer: Option<TokenId>) -> Self {
        Self { state, viewer }
    }

    /// Runs an expensive query, such as a full table scan, on a blocking thread.
    pub async fn scan<T: Send + 'static>(
        &self,
        search: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Result<T, Problem> {
        // Limit concurrent scans. Anyone can request badges, and their scans must not use up the blocking
        // threads that also read logs.
        static SCAN_PERMITS: Semaphore = Semaphore::const_new(2);
        let (queries, permit) = (self.clone(), SCAN_PERMITS.acquire().await.map_err(Problem::internal)?);
        let search = move || {
            let _permit = permit;
            Ok(search(&queries))
        };
        storage::traced::blocking(search).await.map_err(Problem::internal)
    }
}
