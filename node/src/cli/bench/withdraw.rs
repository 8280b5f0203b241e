//! Cancels every run that a bench submitted, so that nothing stays in the queue.
//!
//! If the answer to a submit was lost, sends it again with the same key to learn its run, then cancels that
//! too.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use domain::RunId;
use serde::Serialize;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::super::Failure;
use super::super::follow::{Backoff, Patience};
use super::door::Door;
use super::work::Keyed;
use crate::api::{Code, Problem};

/// Number of cancels at once. Over HTTP this stays far below a node's connection limit.
const AT_ONCE: usize = 64;
const AT_ONCE_OVER_LINKS: usize = 1024;

#[derive(Debug, Clone, Default, Serialize)]
pub struct Withdrawn {
    /// Number of cancelled runs.
    pub cancelled: usize,
    /// Number of runs that may still be in the queue.
    pub left: usize,
    pub seconds: f64,
}

/// Cancels runs through all nodes in turn. Counts refusals instead of failing.
pub async fn all(door: &Door, runs: Vec<RunId>, unsure: Vec<Keyed>) -> Result<Withdrawn, Failure> {
    let begun = Instant::now();
    let work: Arc<[What]> =
        runs.into_iter().map(What::Run).chain(unsure.into_iter().map(What::Unsure)).collect();
    let (next, gave_up) = (Arc::new(AtomicUsize::new(0)), CancellationToken::new());
    let mut workers = JoinSet::new();
    let at_once = if matches!(door, Door::Links(_)) { AT_ONCE_OVER_LINKS } else { AT_ONCE };
    for index in 0..at_once.min(work.len()) {
        let (door, work, next) = (door.only(index), work.clone(), next.clone());
        let gave_up = gave_up.clone();
        workers.spawn(async move {
            let mut left = 0;
            while let Some(what) = work.get(next.fetch_add(1, Ordering::Relaxed)) {
                // After one run failed all retries, do not wait as long for every other run.
                if gave_up.is_cancelled() || what.withdraw(&door).await.is_err() {
                    gave_up.cancel();
                    left += 1;
                }
            }
            left
        });
    }
    let mut left = 0;
    while let Some(of_one) = workers.join_next().await {
        left += of_one.map_err(std::io::Error::other)?;
    }
    Ok(Withdrawn { cancelled: work.len() - left, left, seconds: begun.elapsed().as_secs_f64() })
}

enum What {
    Run(RunId),
    Unsure(Keyed),
}

impl What {
    async fn withdraw(&self, door: &Door) -> Result<(), Failure> {
        let mut backoff = Backoff::new(Patience::default(), Arc::new(|_| {}));
        loop {
            match self.once(door).await {
                // The run has already ended, or somebody else cancelled it.
                Err(Failure::Problem(Problem { code: Code::Conflict, .. })) => return Ok(()),
                Err(failure) if failure.is_temporary() => backoff.wait(failure).await?,
                done => return done,
            }
        }
    }

    async fn once(&self, door: &Door) -> Result<(), Failure> {
        let run = match self {
            Self::Run(run) => *run,
            Self::Unsure(keyed) => door.submit(keyed).await.map_err(|refused| door.failure(refused))?,
        };
        door.cancel(run).await
    }
}
