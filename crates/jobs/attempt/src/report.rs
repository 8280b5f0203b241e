//! Reports attempts to the cluster, and keeps their results on disk meanwhile.
//!
//! The runner calls [`store`] when an attempt has ended, then [`report`], and then [`remove_stored`]. If the node
//! restarts in between, it finds the result with [`read_stored`] and reports it again.
//!
//! A *result* is an attempt's final report.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use common::Backoff;
use domain::{AttemptId, Refusal, Reply};
use metrics::counter;
use raft_store::replica::{ProposeError, SharedReplica};
use state_machine::{AttemptReport, Command};
use tempfile::NamedTempFile;

use crate::metrics::REPORTS_REFUSED;

const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));
/// The name of the stored result in an attempt's directory.
const RESULT_FILE: &str = "result";
/// Size limit for reading a stored result, in bytes.
const MAX_RESULT_BYTES: usize = 4 * 1024 * 1024;

/// How the proposal of a report has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReportOutcome {
    Applied,
    /// The state machine refused the report, usually because the attempt has ended or belongs to another
    /// node. Retrying cannot help.
    Refused(Refusal),
    /// The report exceeds the size limit of a Raft entry, so retrying cannot help.
    TooLarge(String),
    /// This node is stopping. It reports the result after the restart.
    Stopped,
}

/// Proposes a report until it is applied or refused. Reports are idempotent, so applying one twice is safe.
pub async fn report(replica: &SharedReplica, report: AttemptReport) -> ReportOutcome {
    propose(replica, report.attempt, Command::Report(report)).await
}

/// Like [`report`], for any command that reports on an attempt.
pub async fn propose(replica: &SharedReplica, attempt: AttemptId, command: Command) -> ReportOutcome {
    let mut delay = RETRY_BACKOFF.first;
    loop {
        let error = match replica.propose(command.clone()).await {
            Ok(Reply::Refused(refusal)) => {
                counter!(REPORTS_REFUSED).increment(1);
                return ReportOutcome::Refused(refusal);
            }
            Ok(_) => return ReportOutcome::Applied,
            Err(error) => error,
        };
        if let Some(outcome) = outcome_if_permanent(&error, attempt) {
            return outcome;
        }

        tracing::debug!(%attempt, %error, "cannot report yet; trying again");
        tokio::time::sleep(with_jitter(delay)).await;
        delay = RETRY_BACKOFF.next(Some(delay));
    }
}

/// Returns None if a retry may succeed.
fn outcome_if_permanent(error: &ProposeError, attempt: AttemptId) -> Option<ReportOutcome> {
    match error {
        // This node was removed from the cluster, so its attempts are lost. The caller treats that like a refusal by the
        // state machine.
        ProposeError::Denied { why } => Some(ReportOutcome::Refused(Refusal::WrongState {
            what: format!("attempt {attempt}"),
            state: format!("lost to this node ({why})"),
            wanted: "its report".to_owned(),
        })),
        ProposeError::Stopped => Some(ReportOutcome::Stopped),
        ProposeError::TooLarge { .. } => Some(ReportOutcome::TooLarge(error.to_string())),
        ProposeError::Unavailable
        | ProposeError::Unknown
        | ProposeError::NoSpace
        | ProposeError::NotYet { .. } => None,
    }
}

/// Returns between half of `delay` and all of it, so that waiting attempts do not all retry at once.
fn with_jitter(delay: Duration) -> Duration {
    delay.mul_f64(0.5 + rand::random::<f64>() / 2.0)
}

/// Returns an attempt's directory below `root`. Must match [`storage::logs::LogStore::attempt_dir`].
pub fn attempt_directory(root: &Path, attempt: AttemptId) -> PathBuf {
    root.join(format!("{}-{}", attempt.job, attempt.number))
}

/// Stores a result atomically: writes a temporary file, syncs it and renames it. Blocking.
pub fn store(root: &Path, report: &AttemptReport) -> io::Result<()> {
    let directory = attempt_directory(root, report.attempt);
    fs::create_dir_all(&directory)?;

    let mut temporary = NamedTempFile::new_in(&directory)?;
    temporary.write_all(&codec::encode(report)?)?;
    temporary.as_file().sync_all()?;

    temporary.persist(directory.join(RESULT_FILE)).map_err(|failure| failure.error)?;
    // The rename survives a crash only once the directory is synced.
    File::open(&directory)?.sync_all()
}

/// Removes the stored result of an attempt. Blocking.
pub fn remove_stored(root: &Path, attempt: AttemptId) {
    let path = attempt_directory(root, attempt).join(RESULT_FILE);
    if let Err(error) = fs::remove_file(&path)
        && error.kind() != ErrorKind::NotFound
    {
        tracing::warn!(path = %path.display(), %error, "cannot remove a stored result that was applied");
    }
}

/// Returns all stored results and the number of unreadable ones. Unreadable results are logged and left in
/// place. Blocking.
pub fn read_stored(root: &Path) -> io::Result<(Vec<AttemptReport>, usize)> {
    let mut reports = Vec::new();
    let mut unreadable = 0;
    let entries = match fs::read_dir(root) {
        Ok(entries) => entries,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok((reports, unreadable)),
        Err(error) => return Err(error),
    };

    for entry in entries {
        let path = entry?.path().join(RESULT_FILE);
        match read_result(&path) {
            Ok(Some(report)) => reports.push(report),
            Ok(None) => {}
            Err(error) => {
                unreadable += 1;
                tracing::warn!(path = %path.display(), %error, "cannot read a stored result");
            }
        }
    }
    Ok((reports, unreadable))
}

/// Returns None if there is no such file. Blocking.
fn read_result(path: &Path) -> io::Result<Option<AttemptReport>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(codec::decode(&bytes, MAX_RESULT_BYTES)?)),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        Err(error) => Err(error),
    }
}
