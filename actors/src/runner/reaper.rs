//! Removes what no attempt owns any more: containers and directories of ended attempts that could not be
//! removed earlier, logs of attempts that the state no longer contains, blobs that this node need not keep,
//! networks of slots that no longer exist, and mirrors of removed repositories.
//!
//! A sweep first lists the local files, then waits until the local state has caught up with the leader.
//! Anything that is listed but missing from that state has therefore been deleted, and is not just too new.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::time::Duration;

use attempt::report;
use attempt::work::{Survivor, SurvivorsError};
use cluster_state::ClusterState;
use common::tasks::Task;
use domain::AttemptId;
use faults::{Bug, Point};
use ractor::ActorProcessingErr;
use state_machine::Progress;
use storage::artifacts::recorded_uploads;
use storage::blobs::{Blobs, is_old};
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use super::context::current_job_state;
use super::handle::Runners;
use super::messages::SupervisorMessage;
use crate::replica::ProposeError;

pub use super::options::ReaperOptions as Options;

/// Why a sweep could not finish.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Survivors(#[from] SurvivorsError),
    #[error("cannot tell whether the local state is recent: {0}")]
    Behind(#[from] ProposeError),
    #[error("cannot {action}: {source}")]
    Io { action: &'static str, source: io::Error },
}

/// Logs and blobs that are old enough to be removed.
struct OldFiles {
    logs: Vec<AttemptId>,
    blobs: BTreeSet<[u8; 32]>,
}

pub(super) async fn run(runners: Runners, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let every = runners.context.options.reaper.every;
    let hurry = faults::is_enabled(Bug::ReapTheLiving).then_some(Duration::from_secs(2));
    let mut tick = tokio::time::interval(hurry.unwrap_or(every));
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            never = faults::poll_faults_at(Point::Reaper) => match never {},
            _ = tick.tick() => {}
        }
        // Until the runners are ready, it is not known which attempts run here.
        if !*runners.ready.borrow() {
            continue;
        }
        match stop.run_until_cancelled(runners.context.tasks().watch(Task::Cleanup, sweep(&runners))).await {
            // Other checks name a node that reaches no leader, and the next sweep is minutes away.
            Some(Err(error @ Error::Behind(_))) => tracing::debug!(%error, "nothing removed in this sweep"),
            Some(swept) => runners.context.tasks().record(Task::Cleanup, &swept),
            None => return Ok(()),
        }
    }
}

async fn sweep(runners: &Runners) -> Result<(), Error> {
    let context = &runners.context;
    let left = context.work.survivors().await?;
    let options = std::sync::Arc::clone(&context.options);
    let mut found = blocking("list what attempts have left", move || {
        find_old_files(&options.attempts, &options.storage.parts().blobs, &options.reaper)
    })
    .await?;
    context.replica.current().await?;
    let state = context.replica.state();
    clean(runners, &state, &left).await;
    context.work.tidy(context.options.facts.capacity.slots).await;
    let keep: BTreeSet<AttemptId> =
        context.active_runners().keys().copied().chain(left.iter().map(|left| left.attempt)).collect();
    found.logs.retain(|attempt| !keep.contains(attempt) && state.attempt_with_log(*attempt).is_none());
    let options = std::sync::Arc::clone(&context.options);
    blocking("remove what attempts have left", move || {
        options.storage.exclude_needed_blobs(&state, &mut found.blobs, clock::now());
        remove(&options.attempts, &options.storage.parts().blobs, &options.reaper, &found)
    })
    .await
}

/// Asks the runner supervisor to clean up ended attempts. The supervisor keeps their slots occupied
/// meanwhile.
async fn clean(runners: &Runners, state: &ClusterState, left: &[Survivor]) {
    let context = &runners.context;
    for survivor in left {
        let Survivor { attempt, fence, .. } = survivor;
        if faults::is_enabled(Bug::ReapTheLiving) {
            context.work.clean(*attempt, *fence).await;
        }
        let over = current_job_state(state, context.options.facts.node, *attempt, *fence).is_none();
        if over && !context.active_runners().contains_key(attempt) {
            tracing::info!(%attempt, %fence, "removing the remains of an attempt that has ended");
            if runners.send(SupervisorMessage::Clean(*survivor)).is_err() {
                tracing::debug!(%attempt, "the runner supervisor is busy; trying again at the next sweep");
            }
        }
    }
}

/// Lists old logs and blobs, except blobs of running attempts and of results that are not reported yet.
/// Blocking.
fn find_old_files(attempts: &Path, store: &Blobs, options: &Options) -> io::Result<OldFiles> {
    let mut blobs = store.older_than(options.min_age)?;
    // Read the upload records before the stored results. A record is deleted only after the result lists its
    // blobs, so no blob is missed.
    for digest in recorded_uploads(attempts)? {
        blobs.remove(&digest);
    }
    let (results, unread) = report::read_stored(attempts)?;
    if unread > 0 {
        // Keep all blobs, because an unreadable result may refer to any of them.
        blobs.clear();
    }
    for result in results {
        if let Progress::Finished { artifacts, .. } = result.what {
            for artifact in artifacts {
                blobs.remove(&artifact.digest);
            }
        }
    }
    let mut logs = Vec::new();
    let entries = match std::fs::read_dir(attempts) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(OldFiles { logs, blobs }),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let log = entry.path().join("log");
        if let Some(attempt) = entry.file_name().to_str().and_then(parse_directory_name)
            && is_old(&entry.path(), options.min_age)?
            && (!log.exists() || is_old(&log, options.min_age)?)
        {
            logs.push(attempt);
        }
    }
    Ok(OldFiles { logs, blobs })
}

/// Parses an attempt directory's name, `JOB-NUMBER`.
#[doc(hidden)]
pub fn parse_directory_name(name: &str) -> Option<AttemptId> {
    let (job, number) = name.rsplit_once('-')?;
    Some(AttemptId { job: job.parse().ok()?, number: number.parse().ok()? })
}

/// Removes the listed logs and blobs. Continues after errors and returns the first. Blocking.
fn remove(attempts: &Path, store: &Blobs, options: &Options, found: &OldFiles) -> io::Result<()> {
    let mut logs = 0;
    let mut blobs = 0;
    let mut failed = None;
    for attempt in &found.logs {
        match safe_fs::remove_tree(&report::attempt_directory(attempts, *attempt)) {
            Ok(()) => logs += 1,
            Err(error) => failed = failed.or(Some(error)),
        }
    }
    for digest in &found.blobs {
        match store.remove_old(digest, options.min_age) {
            Ok(removed) => blobs += usize::from(removed),
            Err(error) => failed = failed.or(Some(error)),
        }
    }
    if logs > 0 || blobs > 0 {
        tracing::info!(logs, blobs, "removed logs and blobs that no attempt owns any more");
    }
    failed.map_or(Ok(()), Err)
}

async fn blocking<T: Send + 'static>(
    action: &'static str,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Error> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|join| Err(io::Error::other(join))).map_err(|source| Error::Io { action, source })
}
