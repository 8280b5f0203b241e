//! Gives an attempt's containers one memory limit, and stops them if they use idle memory that is needed again.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use common::size::MIB;
use containers::{Error, ListedState};
use domain::{AttemptId, Resources};
use futures::StreamExt;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tracing::Instrument;

use super::ContainerExecutor;
use super::memory_ledger::{MemoryUse, NodeMemory, Overdraft};
use crate::attempt_state::RunningAttempt;
use crate::error::AttemptError;
use crate::machine::size::JobSize;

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

/// Watches the memory of one attempt.
#[derive(Default)]
pub(super) struct MemoryGuard {
    task: Mutex<JoinSet<()>>,
    stop_reason: Arc<OnceLock<String>>,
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
                stop_reason: Arc::clone(&self.stop_reason),
            };
            task.spawn(account.watch(running.may_have_sidecars()).in_current_span());
        }
    }

    /// Ends the guard. Returns its reason, if it has stopped the attempt.
    pub(super) fn finish(&self) -> Option<String> {
        self.task.lock().abort_all();
        self.stop_reason.get().cloned()
    }
}

/// An attempt's entry in the ledger, which lasts until this is dropped.
struct Account {
    executor: Arc<ContainerExecutor>,
    attempt: AttemptId,
    size: JobSize,
    stop_reason: Arc<OnceLock<String>>,
}

impl Account {
    async fn watch(self, may_have_sidecars: bool) {
        let Some(memory) = self.executor.engine.memory() else { return };
        let mut readings = memory.measure(self.attempt, may_have_sidecars);
        while let Some(bytes) = readings.next().await {
            let used = bytes / MIB;
            let Some(overdraft) = self.record(used) else { continue };
            self.stop_reason.get_or_init(|| self.explain(overdraft, used));
            if let Err(error) = self.stop_containers().await {
                tracing::warn!(%error, "cannot stop an attempt that uses too much memory; retrying");
            }
        }
    }

    fn record(&self, used: u64) -> Option<Overdraft> {
        let share = self.size.limits.memory_mib.into();
        let limit = self.size.max_memory_mib().into();
        // Only a borrower can be stopped for the node's sake, and its limit is all that the node has for jobs.
        let missing_reserve = if used > share { missing_reserve_mib().unwrap_or(0) } else { 0 };
        let node = NodeMemory { for_jobs: limit, missing_reserve };
        self.executor.memory.lock().record(self.attempt, MemoryUse { used, share, limit }, node)
    }

    fn explain(&self, overdraft: Overdraft, used: u64) -> String {
        let limit = match overdraft {
            Overdraft::AboveLimit => JobSize { memory_option: None, ..self.size }.describe_memory_limit(),
            Overdraft::AboveShare => format!(
                "its share is {} MiB, and the rest was no longer idle; to reserve more, set {}",
                self.size.limits.memory_mib,
                self.size.memory_setting()
            ),
        };
        format!("out of memory: the node stopped the job at {used} MiB; {limit}")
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
