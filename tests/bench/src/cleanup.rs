//! Cancels every run that a bench submitted, so that nothing stays in the queue.
//!
//! If a submit's response was lost, the submit is repeated with the same idempotency key to learn the run's
//! id, and that run is cancelled too.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use domain::RunId;
use serde::Serialize;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::submitter::Submitter;
use super::workload::KeyedSubmit;
use api::{Code, Problem};
use client::Failure;
use client::event_stream::{ReconnectPolicy, Retries};

/// Number of concurrent cancel requests over HTTP. Stays far below a node's connection limit.
const CONCURRENT_CANCELS: usize = 64;
const CONCURRENT_CANCELS_OVER_LINKS: usize = 1024;

#[derive(Debug, Clone, Default, Serialize)]
pub struct CleanupReport {
    pub cancelled: usize,
    /// Number of runs that may still be in the queue.
    pub left: usize,
    pub seconds: f64,
}

/// Cancels the runs, spreading the requests over all nodes. Runs that cannot be cancelled are counted in the
/// report instead of causing an error.
pub async fn cancel_all(
    submitter: &Submitter,
    runs: Vec<RunId>,
    outcome_unknown: Vec<KeyedSubmit>,
) -> Result<CleanupReport, Failure> {
    let begun = Instant::now();
    let work: Arc<[CleanupItem]> = runs
        .into_iter()
        .map(CleanupItem::Run)
        .chain(outcome_unknown.into_iter().map(CleanupItem::Unsure))
        .collect();
    let next = Arc::new(AtomicUsize::new(0));
    let gave_up = CancellationToken::new();
    let mut workers = JoinSet::new();
    let at_once = if matches!(submitter, Submitter::Links(_)) {
        CONCURRENT_CANCELS_OVER_LINKS
    } else {
        CONCURRENT_CANCELS
    };
    for index in 0..at_once.min(work.len()) {
        let submitter = submitter.pinned_to(index);
        let work = work.clone();
        let next = next.clone();
        let gave_up = gave_up.clone();
        workers.spawn(async move {
            let mut left = 0;
            while let Some(item) = work.get(next.fetch_add(1, Ordering::Relaxed)) {
                // Once one cancel has used up its retries, skip the remaining runs instead of retrying each.
                if gave_up.is_cancelled() || item.cancel_with_retries(&submitter).await.is_err() {
                    gave_up.cancel();
                    left += 1;
                }
            }
            left
        });
    }
    let mut left = 0;
    while let Some(left_by_worker) = workers.join_next().await {
        left += left_by_worker.map_err(std::io::Error::other)?;
    }
    Ok(CleanupReport { cancelled: work.len() - left, left, seconds: begun.elapsed().as_secs_f64() })
}

enum CleanupItem {
    Run(RunId),
    Unsure(KeyedSubmit),
}

impl CleanupItem {
    async fn cancel_with_retries(&self, submitter: &Submitter) -> Result<(), Failure> {
        let mut backoff = Retries::new(ReconnectPolicy::default(), Arc::new(|_| {}));
        loop {
            match self.try_cancel(submitter).await {
                // The run has already ended, or somebody else cancelled it.
                Err(Failure::Problem(Problem { code: Code::Conflict, .. })) => return Ok(()),
                Err(failure) if failure.is_temporary() => backoff.wait(failure).await?,
                done => return done,
            }
        }
    }

    async fn try_cancel(&self, submitter: &Submitter) -> Result<(), Failure> {
        let run = match self {
            Self::Run(run) => *run,
            Self::Unsure(keyed) => {
                submitter.submit(keyed).await.map_err(|refused| submitter.to_failure(refused))?
            }
        };
        submitter.cancel(run).await
    }
}
