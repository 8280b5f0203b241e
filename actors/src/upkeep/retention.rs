//! Keeps the cluster's data from growing without limit, with two independent loops.
//!
//! One deletes the runs, logs and artifacts that are past their time. The other archives finished runs: it
//! moves them out of the replicated state, and so out of memory. The archived runs of one day are stored as a
//! *segment*, and their small logs and artifacts in *bundles*.
//!
//! Each node's configuration says how long data is kept, and how long runs stay in memory. Such a time is
//! *agreed* once the cluster has adopted one value for it in the replicated state.

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use cluster_state::{AgreedRetention, ClusterState};
use common::tasks::Task;
use domain::settings::MEMORY_SECONDS;
use domain::{Reply, Timestamp};
use faults::Point;
use ractor::ActorProcessingErr;
use state_machine::{Command, ExpireArtifacts, ExpireLogs, ForgetRuns};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use traced::blocking;

use crate::leader::LeaderContext;

const HOUR_MILLIS: u64 = 3_600_000;

/// A command that deletes one kind of data. The other fields are for the line that this node logs about it.
struct Deletion {
    what: &'static str,
    count: usize,
    /// How long this kind is kept, if one time holds for all of it.
    retention_millis: Option<u64>,
    command: Command,
}

pub(crate) async fn run(leader: LeaderContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    tokio::select! {
        () = stop.cancelled() => Ok(()),
        // Tests inject faults here. In other builds, this branch does nothing.
        never = faults::poll_faults_at(Point::Retention) => match never {},
        never = delete_regularly(&leader) => match never {},
        never = Box::pin(archive_regularly(&leader)) => match never {},
    }
}

async fn delete_regularly(leader: &LeaderContext) -> Infallible {
    loop {
        let state = leader.replica.state();
        let deletions = due_deletions(&state, leader.options.retention.agreed_in(&state), clock::now());
        drop(state);

        // Go on after a deletion that fails. The health checks get the last error.
        let mut result = Ok(());
        for Deletion { what, count, retention_millis, command } in deletions {
            let retention_hours = retention_millis.map(|millis| millis / HOUR_MILLIS);
            match leader.replica.propose(command).await {
                Ok(Reply::Refused(why)) => result = Err(format!("{what}: {why}")),
                Ok(_) => tracing::info!(count, retention_hours, "retention deleted {what}"),
                Err(error) => result = Err(format!("{what}: {error}")),
            }
        }
        leader.tasks().record(Task::Retention, &result);

        sleep(leader.options.retention_every).await;
    }
}

/// Returns the deletions that have something to delete.
fn due_deletions(state: &ClusterState, retention: AgreedRetention, now: Timestamp) -> Vec<Deletion> {
    let runs = state.expired_runs(retention, now);
    let artifacts = state.expired_artifacts(now);
    let runs_with_old_logs = state.runs_with_expired_logs(retention, now);
    let history = state_machine::expired_history(state, retention, now);

    let mut deletions = vec![
        Deletion {
            what: "finished runs",
            count: runs.len(),
            retention_millis: retention.run_millis,
            command: ForgetRuns { runs }.into(),
        },
        Deletion {
            what: "expired artifacts",
            count: artifacts.len(),
            retention_millis: None,
            command: ExpireArtifacts { artifacts }.into(),
        },
        Deletion {
            what: "the logs of runs",
            count: runs_with_old_logs.len(),
            retention_millis: retention.log_millis,
            command: ExpireLogs { runs: runs_with_old_logs }.into(),
        },
        Deletion {
            what: "segments and bundles of old runs",
            count: history.len(),
            retention_millis: None,
            command: history.into(),
        },
    ];
    deletions.retain(|deletion| deletion.count > 0);
    deletions
}

async fn archive_regularly(leader: &LeaderContext) -> Infallible {
    loop {
        let own_time_in_memory = leader.options.memory;
        let agreed_seconds = leader.replica.state().agreed_setting(&MEMORY_SECONDS);
        let time_in_memory = agreed_seconds.map_or(own_time_in_memory, Duration::from_secs);

        // `watch` only lets the health checks notice a try that takes too long. `record` gives them its
        // result.
        let archived = leader.tasks().watch(Task::RunArchiving, archive(leader, time_in_memory)).await;
        leader.tasks().record(Task::RunArchiving, &archived);

        // Sleep no longer than runs stay in memory, so that they are archived on time. A new leader may not
        // know the agreed time yet, so the time in its own configuration caps the sleep as well.
        sleep(leader.options.retention_every.min(time_in_memory).min(own_time_in_memory)).await;
    }
}

/// Archives the runs that are due, one day of them at a time. Goes on after a failure, and returns the first
/// error.
async fn archive(leader: &LeaderContext, time_in_memory: Duration) -> io::Result<()> {
    let state = leader.replica.state();
    let memory_millis = time_in_memory.as_millis() as u64;
    let runs_by_day = blocking(move || Ok(state.runs_to_archive(clock::now(), memory_millis))).await?;

    let mut result = Ok(());
    for runs in runs_by_day {
        let archived = leader.storage.archive_runs(runs).await;
        result = result.and(archived);
    }
    result
}
