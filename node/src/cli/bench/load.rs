//! Runs one stage of submits. Each client sends the next submit as soon as the previous one is answered.
//!
//! The jobs ask for a label that no node has, so that only their durable acceptance is measured. Returns
//! every submit that was or may have been accepted, so that the caller can withdraw it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use domain::RunId;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::super::Failure;
use super::door::{Door, Refused};
use super::figures::Latencies;
use super::work::{Keyed, Work};

#[derive(Debug, Clone, Copy)]
pub struct Stage {
    /// The stage's number, which is part of the idempotency keys.
    pub number: usize,
    /// Number of clients at once.
    pub clients: usize,
    /// No submit starts after this time.
    pub length: Duration,
    /// Maximum number of submits.
    pub most: usize,
}

#[derive(Debug, Default)]
pub struct Done {
    /// Time from the first submit to the last answer.
    pub elapsed: Duration,
    /// Latencies of accepted submits, from sending to the complete answer.
    pub latencies: Latencies,
    pub accepted: Vec<RunId>,
    /// Submits that may have been accepted.
    pub unsure: Vec<Keyed>,
    /// Number of refused submits by status and code.
    pub errors: BTreeMap<String, usize>,
}

impl Done {
    fn add(&mut self, other: Self) {
        self.latencies.extend(other.latencies);
        self.accepted.extend(other.accepted);
        self.unsure.extend(other.unsure);
        for (error, count) in other.errors {
            *self.errors.entry(error).or_default() += count;
        }
    }
}

/// Runs a stage to its end. On `stop`, only finishes the submits under way. Fails if a client cannot reach
/// its node at the start.
pub async fn run(door: &Door, work: &Work, stage: Stage, stop: &CancellationToken) -> Result<Done, Failure> {
    connect(door, stage.clients).await?;
    let (begun, next) = (Instant::now(), Arc::new(AtomicUsize::new(0)));
    let mut clients = JoinSet::new();
    for index in 0..stage.clients {
        let one = One {
            door: door.only(index),
            work: work.clone(),
            stage,
            until: begun + stage.length,
            next: next.clone(),
            stop: stop.clone(),
            done: Done::default(),
        };
        clients.spawn(one.run());
    }
    let mut all = Done::default();
    while let Some(done) = clients.join_next().await {
        all.add(done.map_err(std::io::Error::other)?);
    }
    all.elapsed = begun.elapsed();
    Ok(all)
}

/// Opens the connections in advance, so that this does not count as part of a submit.
async fn connect(door: &Door, clients: usize) -> Result<(), Failure> {
    let mut greetings = JoinSet::new();
    for index in 0..clients {
        let door = door.only(index);
        greetings.spawn(async move { door.connect().await });
    }
    while let Some(greeted) = greetings.join_next().await {
        greeted.map_err(std::io::Error::other)??;
    }
    Ok(())
}

struct One {
    door: Door,
    work: Work,
    stage: Stage,
    until: Instant,
    next: Arc<AtomicUsize>,
    stop: CancellationToken,
    done: Done,
}

impl One {
    async fn run(mut self) -> Done {
        while Instant::now() < self.until && !self.stop.is_cancelled() {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            if number >= self.stage.most {
                break;
            }
            let keyed = self.work.keyed(self.stage.number, number);
            let since = Instant::now();
            match self.door.submit(&keyed).await {
                Ok(run) => {
                    self.done.latencies.push(since.elapsed());
                    self.done.accepted.push(run);
                }
                Err(refused) => self.refused(keyed, refused).await,
            }
        }
        self.done
    }

    /// Counts the refusal and waits as long as the node asks, but not past the end of the stage.
    async fn refused(&mut self, keyed: Keyed, refused: Refused) {
        *self.done.errors.entry(refused.what).or_default() += 1;
        if refused.unsure {
            self.done.unsure.push(keyed);
        }
        let until = (Instant::now() + refused.wait).min(self.until);
        tokio::select! {
            () = tokio::time::sleep_until(until.into()) => {}
            () = self.stop.cancelled() => {}
        }
    }
}
