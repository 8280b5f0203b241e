//! The query layer. Handlers and pages read the replicated state only through [`Queries`], so this is the one
//! place that decides what a caller may see.
//!
//! Queries that find or list repositories, deliveries, runs, jobs and attempts leave out what the caller may not
//! see. Queries for details, such as a repository's variables, take an id or a record that one of those returned.

mod records;
mod views;

use std::sync::Arc;

use domain::{ClusterState, Grant, RunId, Subject, TokenId};
use tokio::sync::Semaphore;

use crate::problem::Problem;

/// One snapshot of the replicated state, as one caller sees it. Cheap to clone.
#[derive(Clone)]
pub struct Queries {
    state: Arc<ClusterState>,
    /// The caller's token. `None` for a request without a token, such as a webhook.
    viewer: Option<TokenId>,
    /// `None` if the caller sees everything.
    grant: Option<Arc<Grant>>,
}

impl Queries {
    pub(crate) fn new(state: Arc<ClusterState>, viewer: Option<TokenId>) -> Self {
        // A token that was revoked during its request sees nothing.
        let grant = viewer
            .and_then(|id| state.tokens.get(&id).map_or(Some(Arc::default()), |token| token.grant.0.clone()));
        Self { state, viewer, grant }
    }

    /// Returns whether the caller may see a subject. Every query about a repository's data must ask this.
    pub fn can_see(&self, subject: Subject) -> bool {
        self.grant.as_ref().is_none_or(|grant| self.state.covers(grant, subject))
    }

    fn can_see_run(&self, run: RunId) -> bool {
        self.can_see(Subject::Run(run))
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
