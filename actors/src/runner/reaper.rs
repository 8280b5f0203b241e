//! Removes what no attempt owns any more:
//!
//! - containers and directories of ended attempts, if they could not be removed earlier;
//! - logs of attempts that the state no longer contains;
//! - blobs that this node need not keep;
//! - networks of slots that no longer exist;
//! - mirrors of removed repositories.
//!
//! A sweep first lists the local files, then waits until the local state has caught up with the leader.
//! Anything that is listed but missing from that state has therefore been deleted, and is not just too new.
//!
//! A *survivor* is an attempt that has a container or a directory on this node, whether or not it has ended.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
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
use tokio_util::sync::CancellationToken;

use super::context::current_job_state;
use super::handle::Runners;
use super::messages::SupervisorMessage;
use crate::replica::ProposeError;
use crate::wakeups::ticker;

pub use super::options::ReaperOptions as Options;

/// The time between sweeps while a test has planted [`Bug::ReapTheLiving`], so that the bug shows soon.
const PLANTED_BUG_INTERVAL: Duration = Duration::from_secs(2);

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
    /// The digests of the blobs.
    blobs: BTreeSet<[u8; 32]>,
}

pub(super) async fn run(runners: Runners, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let tasks = runners.context.tasks();
    let interval = if faults::is_enabled(Bug::ReapTheLiving) {
        PLANTED_BUG_INTERVAL
    } else {
        runners.context.options.reaper.every
    };
    let mut ticker = ticker(interval);

    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            never = faults::poll_faults_at(Point::Reaper) => match never {},
            _ = ticker.tick() => {}
        }
        // Until the runners are ready, it is not known which attempts run here.
        if !*runners.ready.borrow() {
            continue;
        }

        // `watch` only lets the health checks notice a sweep that takes too long. `record` gives them its
        // result.
        match stop.run_until_cancelled(tasks.watch(Task::Cleanup, sweep(&runners))).await {
            // The node reaches no leader, which other health checks report. If it were recorded here too, the
            // failure would stay until the next sweep, minutes after the leader is back.
            Some(Err(error @ Error::Behind(_))) => tracing::debug!(%error, "nothing removed in this sweep"),
            Some(swept) => tasks.record(Task::Cleanup, &swept),
            None => return Ok(()),
        }
    }
}

async fn sweep(runners: &Runners) -> Result<(), Error> {
    let context = &runners.context;

    // List what is on this node.
    let survivors = context.work.survivors().await?;
    let options = Arc::clone(&context.options);
    let mut old_files = blocking("list what attempts have left", move || {
        let blobs =
            find_old_blobs(&options.attempts, &options.storage.parts().blobs, options.reaper.min_age)?;
        let logs = find_old_logs(&options.attempts, options.reaper.min_age)?;
        Ok(OldFiles { logs, blobs })
    })
    .await?;

    // Wait until the local state has caught up with the leader, so that it is newer than those lists.
    context.replica.current().await?;
    let state = context.replica.state();

    // Remove containers, networks and mirrors.
    clean_ended_attempts(runners, &state, &survivors).await;
    context.work.tidy(context.options.facts.capacity.slots).await;

    // Remove logs and blobs. A log stays while its attempt is on this node, or in the state.
    let mut present: BTreeSet<AttemptId> = context.active_runners().keys().copied().collect();
    present.extend(survivors.iter().map(|survivor| survivor.attempt));
    old_files.logs.retain(|attempt| !present.contains(attempt) && state.attempt_with_log(*attempt).is_none());
    let options = Arc::clone(&context.options);
    blocking("remove what attempts have left", move || {
        options.storage.exclude_needed_blobs(&state, &mut old_files.blobs, clock::now());
        remove_files(&options.attempts, &options.storage.parts().blobs, options.reaper.min_age, &old_files)
    })
    .await
}

/// Asks the runner supervisor to clean up ended attempts. The supervisor keeps their slots occupied
/// meanwhile.
async fn clean_ended_attempts(runners: &Runners, state: &ClusterState, survivors: &[Survivor]) {
    let context = &runners.context;
    for &survivor in survivors {
        let Survivor { attempt, fence, .. } = survivor;
        if faults::is_enabled(Bug::ReapTheLiving) {
            context.work.clean(attempt, fence).await;
        }

        let has_ended = current_job_state(state, context.options.facts.node, attempt, fence).is_none();
        if has_ended && !context.active_runners().contains_key(&attempt) {
            tracing::info!(%attempt, %fence, "removing the remains of an attempt that has ended");
            if runners.send(SupervisorMessage::Clean(survivor)).is_err() {
                tracing::debug!(%attempt, "the runner supervisor is busy; trying again at the next sweep");
            }
        }
    }
}

/// Lists the old blobs, except those of running attempts and of results that are not reported yet. Blocking.
fn find_old_blobs(attempts: &Path, store: &Blobs, min_age: Duration) -> io::Result<BTreeSet<[u8; 32]>> {
    let mut blobs = store.older_than(min_age)?;

    // Read the upload records before the stored results. A record is deleted only after the result lists its
    // blobs, so no blob is missed.
    for digest in recorded_uploads(attempts)? {
        blobs.remove(&digest);
    }

    let (results, unreadable_results) = report::read_stored(attempts)?;
    if unreadable_results > 0 {
        // Keep all blobs, because an unreadable result may refer to any of them.
        return Ok(BTreeSet::new());
    }
    for result in results {
        if let Progress::Finished { artifacts, .. } = result.what {
            for artifact in artifacts {
                blobs.remove(&artifact.digest);
            }
        }
    }
    Ok(blobs)
}

/// Lists the attempts whose directory, and the log in it, are old. Blocking.
fn find_old_logs(attempts: &Path, min_age: Duration) -> io::Result<Vec<AttemptId>> {
    let entries = match std::fs::read_dir(attempts) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };

    let mut logs = Vec::new();
    for entry in entries {
        let entry = entry?;
        let Some(attempt) = entry.file_name().to_str().and_then(parse_directory_name) else { continue };

        let directory = entry.path();
        let log = directory.join("log");
        if is_old(&directory, min_age)? && (!log.exists() || is_old(&log, min_age)?) {
            logs.push(attempt);
        }
    }
    Ok(logs)
}

/// Parses an attempt directory's name, `JOB-NUMBER`.
#[doc(hidden)]
pub fn parse_directory_name(name: &str) -> Option<AttemptId> {
    let (job, number) = name.rsplit_once('-')?;
    Some(AttemptId { job: job.parse().ok()?, number: number.parse().ok()? })
}

/// Removes the listed logs and blobs. Continues after errors and returns the first. Blocking.
fn remove_files(attempts: &Path, store: &Blobs, min_age: Duration, found: &OldFiles) -> io::Result<()> {
    let mut logs = 0;
    let mut blobs = 0;
    let mut first_error = None;

    for attempt in &found.logs {
        match safe_fs::remove_tree(&report::attempt_directory(attempts, *attempt)) {
            Ok(()) => logs += 1,
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    for digest in &found.blobs {
        match store.remove_old(digest, min_age) {
            Ok(removed) => blobs += usize::from(removed),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }

    if logs > 0 || blobs > 0 {
        tracing::info!(logs, blobs, "removed logs and blobs that no attempt owns any more");
    }
    first_error.map_or(Ok(()), Err)
}

/// Runs `work` on a blocking thread. `action` names it in an error.
async fn blocking<T: Send + 'static>(
    action: &'static str,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Error> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|join| Err(io::Error::other(join))).map_err(|source| Error::Io { action, source })
}
