//! Runs one stage of submits. Each client sends the next submit as soon as the previous one is answered.
//!
//! The jobs require a label that no node has, so they never start and only the time to commit them is
//! measured. The result lists every submit that was or may have been accepted, so that the caller can cancel
//! the runs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use domain::RunId;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::statistics::Latencies;
use super::submitter::{ConnectedSubmitter, SubmitError, Submitter};
use super::workload::{KeyedSubmit, Workload};
use client::Failure;

#[derive(Debug, Clone, Copy)]
pub struct Stage {
    /// The stage's number, which is part of the idempotency keys.
    pub number: usize,
    /// Number of concurrent clients.
    pub clients: usize,
    /// How long the clients keep sending submits.
    pub length: Duration,
    /// Maximum number of submits.
    pub max: usize,
}

#[derive(Debug, Default)]
pub struct StageResult {
    /// Time from the first submit to the last answer.
    pub elapsed: Duration,
    /// Latencies of accepted submits, from sending the request to reading the whole response.
    pub latencies: Latencies,
    pub accepted: Vec<RunId>,
    /// Submits that failed in a way that leaves open whether a run was created.
    pub outcome_unknown: Vec<KeyedSubmit>,
    /// Number of refused submits by status and code.
    pub errors: BTreeMap<String, usize>,
}

impl StageResult {
    fn add(&mut self, other: Self) {
        self.latencies.merge(other.latencies);
        self.accepted.extend(other.accepted);
        self.outcome_unknown.extend(other.outcome_unknown);
        for (error, count) in other.errors {
            *self.errors.entry(error).or_default() += count;
        }
    }
}

/// Runs one stage and returns its measurements. Sends no more submits once `stop` is cancelled. Fails if a
/// client cannot connect to its node at the start.
pub async fn run(
    submitter: &Submitter,
    work: &Workload,
    stage: Stage,
    stop: &CancellationToken,
) -> Result<StageResult, Failure> {
    let connected = submitter.connect_clients(stage.clients).await?;
    let begun = Instant::now();
    let next = Arc::new(AtomicUsize::new(0));
    let mut clients = JoinSet::new();
    for submitter in connected {
        let one = LoadClient {
            submitter,
            work: work.clone(),
            stage,
            until: begun + stage.length,
            next: next.clone(),
            stop: stop.clone(),
            done: StageResult::default(),
        };
        clients.spawn(one.run());
    }
    let mut all = StageResult::default();
    while let Some(done) = clients.join_next().await {
        all.add(done.map_err(std::io::Error::other)?);
    }
    all.elapsed = begun.elapsed();
    Ok(all)
}

struct LoadClient {
    submitter: ConnectedSubmitter,
    work: Workload,
    stage: Stage,
    until: Instant,
    next: Arc<AtomicUsize>,
    stop: CancellationToken,
    done: StageResult,
}

impl LoadClient {
    async fn run(mut self) -> StageResult {
        while Instant::now() < self.until && !self.stop.is_cancelled() {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            if number >= self.stage.max {
                break;
            }
            let keyed = self.work.keyed_submit(self.stage.number, number);
            let since = Instant::now();
            match self.submitter.submit(&keyed).await {
                Ok(run) => {
                    self.done.latencies.push(since.elapsed());
                    self.done.accepted.push(run);
                }
                Err(refused) => self.record_error(keyed, refused).await,
            }
        }
        self.done
    }

    /// Counts a refused submit, then waits for the retry delay or until the stage ends, whichever is sooner.
    async fn record_error(&mut self, keyed: KeyedSubmit, refused: SubmitError) {
        *self.done.errors.entry(refused.description).or_default() += 1;
        if refused.outcome_unknown {
            self.done.outcome_unknown.push(keyed);
        }
        let until = (Instant::now() + refused.wait).min(self.until);
        tokio::select! {
            () = tokio::time::sleep_until(until.into()) => {}
            () = self.stop.cancelled() => {}
        }
    }
}
