//! Moves finished runs out of memory, and deletes the runs, logs and artifacts that are past their time.

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use common::tasks::Task;
use domain::settings::MEMORY_SECONDS;
use domain::{Capability, Reply};
use faults::Point;
use ractor::ActorProcessingErr;
use state_machine::{Command, ExpireArtifacts, ExpireLogs, ForgetRuns};
use storage::traced::blocking;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::leader::LeaderContext;

pub(crate) async fn run(queue: LeaderContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    tokio::select! {
        () = stop.cancelled() => Ok(()),
        never = faults::poll_faults_at(Point::Retention) => match never {},
        never = delete_regularly(&queue) => match never {},
        never = Box::pin(archive_regularly(&queue)) => match never {},
    }
}

async fn delete_regularly(queue: &LeaderContext) -> Infallible {
    loop {
        let state = queue.replica.state();
        let now = clock::now();
        let keep = queue.options.retention.agreed_in(&state);
        let runs = state.expired_runs(keep, now);
        let artifacts = state.expired_artifacts(now);
        let logs = state.runs_with_expired_logs(keep, now);
        let history = state_machine::expired_history(&state, keep, now);
        let mut deletions = vec![
            ("finished runs", runs.len(), keep.run_millis, Command::from(ForgetRuns { runs })),
            ("expired artifacts", artifacts.len(), None, ExpireArtifacts { artifacts }.into()),
            ("the logs of runs", logs.len(), keep.log_millis, ExpireLogs { runs: logs }.into()),
            ("segments and bundles of old runs", history.len(), None, history.into()),
        ];
        deletions.retain(|(_, count, _, command)| {
            *count > 0 && state_machine::check_release(&state, command).is_ok()
        });
        drop(state);
        let mut result = Ok(());
        for (what, count, millis, command) in deletions {
            let retention_hours = millis.map(|millis| millis / 3_600_000);
            match queue.replica.propose(command).await {
                Ok(Reply::Refused(why)) => result = Err(format!("{what}: {why}")),
                Ok(_) => tracing::info!(count, retention_hours, "retention deleted {what}"),
                Err(error) => result = Err(format!("{what}: {error}")),
            }
        }
        queue.tasks().record(Task::Retention, &result);
        sleep(queue.options.retention_every).await;
    }
}

async fn archive_regularly(queue: &LeaderContext) -> Infallible {
    loop {
        let agreed = queue.replica.state().agreed_setting(&MEMORY_SECONDS);
        let memory = agreed.map_or(queue.options.memory, Duration::from_secs);
        let archived = queue.tasks().watch(Task::RunArchiving, archive(queue, memory)).await;
        queue.tasks().record(Task::RunArchiving, &archived);
        // A new leader may not know the agreed time yet.
        sleep(queue.options.retention_every.min(memory).min(queue.options.memory)).await;
    }
}

/// Goes on after a day that fails, and returns the first error.
async fn archive(queue: &LeaderContext, memory: Duration) -> io::Result<()> {
    let state = queue.replica.state();
    if !state.release.has(Capability::OldRuns) {
        return Ok(());
    }
    let mut result = Ok(());
    for day in blocking(move || Ok(state.runs_to_archive(clock::now(), memory.as_millis() as u64))).await? {
        let archived = queue.storage.archive_runs(day).await;
        result = result.and(archived);
    }
    result
}
