//! Gives an attempt's containers one memory limit, and stops them if they use idle memory that is needed again.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use common::size::MIB;
use containers::{Error, ListedState, MemoryReading};
use domain::{AttemptId, Outcome, Resources};
use futures::StreamExt;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tracing::Instrument;

use super::ContainerExecutor;
use super::memory_ledger::{MemoryUse, NodeMemory, Overdraft};
use crate::requests::EngineRequests;
use attempt::attempt_state::RunningAttempt;
use attempt::error::AttemptError;
use attempt::machine::size::JobSize;

/// The part of the machine's memory that is never lent. It must last from a reading until a job has stopped.
const RESERVE_PERCENT: u64 = 10;

/// Call before the attempt's first container is created. A container that stays alone needs only its own limit.
pub(super) async fn share_limit(
    executor: &ContainerExecutor,
    running: &mut RunningAttempt,
) -> Result<(), AttemptError> {
    let attempt = running.task.attempt;
    let size = running.inputs.size;
    let limit = size.max_memory_mib();
    let needs_group = limit > 0 && running.may_have_sidecars();
    let Some(memory) = executor.engine.memory().filter(|_| needs_group) else {
        return Ok(());
    };
    let create = || async {
        match memory
            .create_group(attempt, Resources { cpu_millis: size.reserved_cpu_millis, memory_mib: limit })
            .await
        {
            Err(Error::Machine { why, .. }) => Ok(Some(why.to_string())),
            Err(Error::Refused { why, .. }) => Ok(Some(why)),
            created => created.map(|()| None),
        }
    };
    if let Some(why) = running.retry_engine(create).await? {
        let line = format!(
            "memory: the node will stop the whole job above {limit} MiB, because it cannot give its containers one \
             control group: {why}"
        );
        running.log.write_message(0, &line).await;
    }
    Ok(())
}

/// Why an attempt has run out of memory, if the engine's exit status does not tell.
#[derive(Debug, Clone)]
pub(super) struct MemoryVerdict {
    pub(super) reason: String,
    /// What the attempt had in use, if others have taken back what it had borrowed. None if it has exceeded its limit.
    reclaimed_mib: Option<u32>,
}

impl MemoryVerdict {
    pub(super) fn outcome(&self) -> Outcome {
        if self.reclaimed_mib.is_some() { Outcome::Lost } else { Outcome::Failed }
    }

    pub(super) fn into_error(self) -> AttemptError {
        match self.outcome() {
            Outcome::Lost => AttemptError::node(self.reason),
            _ => AttemptError::job(self.reason),
        }
    }
}

/// Watches the memory of one attempt.
#[derive(Default)]
pub(super) struct MemoryGuard {
    task: Mutex<JoinSet<()>>,
    verdict: Arc<OnceLock<MemoryVerdict>>,
}

impl MemoryGuard {
    /// Does nothing if the guard runs already.
    pub(super) fn start(&self, executor: &Arc<ContainerExecutor>, running: &RunningAttempt) {
        let mut task = self.task.lock();
        if task.is_empty() && running.inputs.size.max_memory_mib() > 0 {
            let account = Account {
                executor: Arc::clone(executor),
                attempt: running.task.attempt,
                size: running.inputs.size,
                verdict: Arc::clone(&self.verdict),
            };
            task.spawn(account.watch(running.may_have_sidecars()).in_current_span());
        }
    }

    /// Ends the guard. Returns its verdict, if the attempt has run out of memory.
    pub(super) fn finish(&self) -> Option<MemoryVerdict> {
        self.task.lock().abort_all();
        self.verdict.get().cloned()
    }

    pub(super) fn reclaimed_mib(&self) -> Option<u32> {
        self.verdict.get()?.reclaimed_mib
    }
}

/// An attempt's entry in the ledger, which lasts until this is dropped.
struct Account {
    executor: Arc<ContainerExecutor>,
    attempt: AttemptId,
    size: JobSize,
    verdict: Arc<OnceLock<MemoryVerdict>>,
}

impl Account {
    async fn watch(self, may_have_sidecars: bool) {
        let Some(memory) = self.executor.engine.memory() else { return };
        let mut readings = memory.measure(self.attempt, may_have_sidecars);
        let mut last_used = 0;
        let mut must_stop = false;

        while let Some(MemoryReading { bytes, was_killed_below_limit }) = readings.next().await {
            let used = bytes / MIB;
            // A kill frees memory, so the reading before it counts too.
            let recent = used.max(std::mem::replace(&mut last_used, used));

            let verdict = match self.record(used) {
                Some(overdraft) => Some(self.judge(overdraft, used)),
                // The kernel was faster than this guard.
                None if was_killed_below_limit && self.is_borrowing(recent) => {
                    Some(self.judge(Overdraft::AboveShare, recent))
                }
                None => None,
            };
            if let Some(verdict) = verdict {
                self.verdict.get_or_init(|| verdict);
                must_stop = true;
            }

            if must_stop {
                match self.stop_containers().await {
                    Ok(()) => must_stop = false,
                    Err(error) => {
                        tracing::warn!(%error, "cannot stop an attempt that uses too much memory; retrying");
                    }
                }
            }
        }
    }

    fn is_borrowing(&self, used: u64) -> bool {
        self.size.idle_memory_mib > 0 && used > u64::from(self.size.limits.memory_mib)
    }

    fn record(&self, used: u64) -> Option<Overdraft> {
        let share = self.size.limits.memory_mib.into();
        let limit = self.size.max_memory_mib().into();
        // Only a borrower can be stopped for the node's sake, and its limit is all that the node has for jobs.
        let missing_reserve = if used > share { missing_reserve_mib().unwrap_or(0) } else { 0 };
        let node = NodeMemory { for_jobs: limit, missing_reserve };
        let is_marked =
            self.is_borrowing(used) && self.executor.node.replica.view().is_marked(self.attempt.job);
        self.executor.memory.lock().record(self.attempt, MemoryUse { used, share, limit, is_marked }, node)
    }

    fn judge(&self, overdraft: Overdraft, used: u64) -> MemoryVerdict {
        match overdraft {
            Overdraft::AboveLimit => {
                let limit = JobSize { memory_option: None, ..self.size }.describe_memory_limit();
                let reason = format!("out of memory: the node stopped the job at {used} MiB; {limit}");
                MemoryVerdict { reason, reclaimed_mib: None }
            }
            Overdraft::AboveShare => {
                let reason = format!(
                    "lost its borrowed memory at {used} MiB: its share is {} MiB, and the rest was no longer idle; \
                     to reserve more from the start, set {}",
                    self.size.limits.memory_mib,
                    self.size.memory_setting()
                );
                MemoryVerdict { reason, reclaimed_mib: Some(u32::try_from(used).unwrap_or(u32::MAX)) }
            }
        }
    }

    async fn stop_containers(&self) -> Result<(), Error> {
        let engine = &self.executor.engine;
        let mut containers = engine.list().await?;
        containers.retain(|one| one.attempt == self.attempt && one.state != ListedState::Ended);
        let stops = containers.iter().map(|one| engine.stop(&one.id, Duration::ZERO));
        futures::future::join_all(stops).await.into_iter().collect()
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.executor.memory.lock().forget(self.attempt);
    }
}

/// Other programs on the machine may use memory that the node offers to jobs.
fn missing_reserve_mib() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/meminfo").ok()?;
    let kib = |name| -> Option<u64> {
        text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok())
    };
    Some((kib("MemTotal:")? * RESERVE_PERCENT / 100).saturating_sub(kib("MemAvailable:")?) / 1024)
}
