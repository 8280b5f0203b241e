//! Determines the outcome of an attempt from everything known at its end. Pure.

use containers::{Error, Exit};
use domain::Outcome;
use job_protocol::{disk, permit, stopping, work_wire};
use storage::logs;

use crate::machine::size::JobSize;

/// How an attempt has ended.
#[derive(Debug)]
pub struct Conclusion {
    pub outcome: Outcome,
    /// For people only. Empty after a success.
    pub reason: String,
    /// Whether the attempt has ended because the kernel killed a process for lack of memory.
    pub was_oom_killed: bool,
}

impl Conclusion {
    pub fn new(outcome: Outcome, reason: String) -> Self {
        Self { outcome, reason, was_oom_killed: false }
    }

    /// Puts a deeper cause before the reason, and replaces the outcome.
    pub fn with_cause(self, outcome: Outcome, cause: &str) -> Self {
        Self { outcome, reason: format!("{cause}: {}", self.reason), ..self }
    }
}

/// Why the node itself ended the container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StopCause {
    /// Someone cancelled the job, and it did not end in time.
    Cancelled,
    /// Someone cancelled the job by force, so it had no time to clean up.
    Forced,
    /// This node may no longer run the attempt.
    Killed,
    /// The init did not enforce the job's time limit.
    Overdue,
    /// The init wrote invalid data.
    InvalidData(String),
    /// The job has filled a disk of this node.
    FilledDisk(String),
    /// This node cannot continue, through no fault of the job. Another node may.
    NodeFailure(String),
}

impl StopCause {
    /// Classifies a log error as the job's fault (its spool or secrets) or the node's fault (its own files).
    pub(crate) fn from_log_error(error: logs::Error) -> Self {
        match error {
            logs::Error::BadSpool { .. } | logs::Error::Unmasked { .. } => {
                Self::InvalidData(error.to_string())
            }
            logs::Error::Io { .. } | logs::Error::NotHere { .. } => Self::NodeFailure(error.to_string()),
        }
    }
}

impl StopCause {
    /// Classifies a failure to write an order. A full or failing disk is the node's fault. Anything else,
    /// such as a missing or blocked control directory, counts as the job's fault.
    pub fn from_order_error(number: u32, error: &std::io::Error) -> Self {
        let why = format!("cannot give its init order {number}: {error}");
        if disk::is_disk_failure(error) { Self::NodeFailure(why) } else { Self::InvalidData(why) }
    }
}

/// Exit codes of a container that was stopped from outside before its init could report: SIGKILL, SIGTERM, or
/// a machine shutdown, which the engine reports as 255.
pub const EXTERNAL_KILL_CODES: [i64; 3] = [128 + 9, 128 + 15, 255];

/// Exit codes of an init whose permit ran out because the node did not renew it.
pub const PERMIT_EXPIRED_CODES: [i64; 2] =
    [permit::EXPIRED_EXIT_CODE as i64, permit::EXPIRED_BEFORE_START_EXIT_CODE as i64];

pub(crate) const REFUSED_SIGNALS: &str =
    "cannot send signals to the programs of a step, so the whole job was ended";

/// Returns the outcome of the step that the init could not stop, if it has ended the job for that reason.
pub(crate) fn unstoppable_step(exit: &Result<Exit, Error>) -> Option<Outcome> {
    match i32::try_from(exit.as_ref().ok()?.code).ok()? {
        stopping::REFUSED_AT_TIMEOUT_EXIT_CODE => Some(Outcome::TimedOut),
        stopping::REFUSED_AT_CANCEL_EXIT_CODE => Some(Outcome::Cancelled),
        _ => None,
    }
}

/// Returns the attempt's outcome and reason. The init's report normally wins, because the init saw the steps.
/// But a cancel that nobody requested means that the container was stopped from outside, so the attempt is
/// lost.
pub fn conclude(
    cause: Option<StopCause>,
    end: Option<(Outcome, String)>,
    exit: &Result<Exit, Error>,
    cancel_requested: bool,
    size: JobSize,
) -> Conclusion {
    let was_oom_killed = exit.as_ref().is_ok_and(|exit| exit.oom_killed);
    let memory = size.out_of_memory_message();
    let out_of_memory = |reason| Conclusion { outcome: Outcome::Failed, reason, was_oom_killed };
    let unstoppable = unstoppable_step(exit);
    let (outcome, reason) = match (end, cause, exit) {
        (Some((Outcome::Failed, reason)), _, _) if was_oom_killed => {
            return out_of_memory(format!("{reason}: {memory}"));
        }
        (_, Some(StopCause::NodeFailure(why)), _) => (Outcome::Lost, why),
        (_, Some(StopCause::InvalidData(why) | StopCause::FilledDisk(why)), _) => (Outcome::Failed, why),
        (None | Some((Outcome::Cancelled, _)), Some(StopCause::Killed), _) => {
            (Outcome::Lost, "killed: its node may no longer run it".to_owned())
        }
        (None | Some((Outcome::Cancelled, _)), Some(StopCause::Overdue), _) => {
            (Outcome::TimedOut, "killed: it did not end at the job's time limit".to_owned())
        }
        (Some((Outcome::Cancelled, _)), _, _) if !cancel_requested => (
            Outcome::Lost,
            "its container was ended from outside the cluster: nobody cancelled the job".to_owned(),
        ),
        // A job that started is never skipped, whatever its spool says.
        (Some((Outcome::Skipped, _)), _, _) => {
            (Outcome::Failed, "its init reported that all steps were skipped".to_owned())
        }
        (Some(end), _, _) => end,
        (None, Some(StopCause::Forced), _) => (Outcome::Cancelled, "cancelled by force".to_owned()),
        (None, _, _) if unstoppable.is_some() => {
            let outcome = match unstoppable {
                _ if cancel_requested => Outcome::Cancelled,
                Some(Outcome::TimedOut) => Outcome::TimedOut,
                // The workflow itself has cancelled a background step.
                _ => Outcome::Failed,
            };
            (outcome, REFUSED_SIGNALS.to_owned())
        }
        (None, Some(StopCause::Cancelled), _) => {
            (Outcome::Cancelled, "cancelled; it did not end in time and was killed".to_owned())
        }
        (None, None, Ok(_)) if was_oom_killed => return out_of_memory(memory),
        (None, None, Ok(Exit { code, .. })) if PERMIT_EXPIRED_CODES.contains(code) => (
            Outcome::Lost,
            "its node did not renew the lease in time, so its container ended itself".to_owned(),
        ),
        (None, None, Ok(Exit { code, .. })) if *code == i64::from(disk::DISK_FAILURE_EXIT_CODE) => {
            (Outcome::Lost, "its init could not write: the node's disk is full or failing".to_owned())
        }
        (None, None, Ok(Exit { code, .. })) if *code == i64::from(work_wire::BLOCKED_EXIT_CODE) => {
            let folder = work_wire::WORK_FOLDER;
            (
                Outcome::Failed,
                format!(
                    "cannot create the workspace; check that the image lets the job's user create folders in {folder}"
                ),
            )
        }
        // The init exits with 0 only after its last step. So the node has lost the reports, as with a restored disk.
        (None, None, Ok(Exit { code: 0, error: None, .. })) => (
            Outcome::Lost,
            "its container has ended, but the node has no record of its last steps".to_owned(),
        ),
        (None, None, Ok(Exit { code, error, .. })) => {
            let detail = error.as_ref().map(|detail| format!(": {detail}")).unwrap_or_default();
            if EXTERNAL_KILL_CODES.contains(code) {
                return Conclusion::new(
                    Outcome::Lost,
                    format!("its container was ended from outside with code {code}{detail}"),
                );
            }
            (
                Outcome::Failed,
                format!("its container ended with code {code} before all steps were done{detail}"),
            )
        }
        (None, None, Err(Error::Gone(_))) => {
            (Outcome::Lost, "its container was removed by someone else".to_owned())
        }
        (None, None, Err(error)) => (Outcome::Lost, error.to_string()),
    };
    Conclusion::new(outcome, reason)
}
