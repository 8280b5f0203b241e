//! Determines the outcome of an attempt from everything known at its end. Pure.

use containers::{Error, Exit};
use domain::Outcome;
use job_protocol::{disk, permit, work_wire};
use storage::logs;

use crate::machine::size::JobSize;

/// How an attempt has ended.
#[derive(Debug)]
pub(crate) struct Conclusion {
    pub(crate) outcome: Outcome,
    /// For people only. Empty after a success.
    pub(crate) reason: String,
    /// Whether the attempt has ended because the kernel killed a process for lack of memory.
    pub(crate) was_oom_killed: bool,
}

impl Conclusion {
    pub(crate) fn new(outcome: Outcome, reason: String) -> Self {
        Self { outcome, reason, was_oom_killed: false }
    }

    /// Puts a deeper cause before the reason, and replaces the outcome.
    pub(crate) fn with_cause(self, outcome: Outcome, cause: &str) -> Self {
        Self { outcome, reason: format!("{cause}: {}", self.reason), ..self }
    }
}

/// Why the node itself ended the container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum StopCause {
    /// Someone cancelled the job, and it did not end in time.
    Cancelled,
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
    pub(crate) fn from_order_error(number: u32, error: &std::io::Error) -> Self {
        let why = format!("cannot give its init order {number}: {error}");
        if disk::is_disk_failure(error) { Self::NodeFailure(why) } else { Self::InvalidData(why) }
    }
}

/// Exit codes of a container that was stopped from outside before its init could report: SIGKILL, SIGTERM, or
/// a machine shutdown, which the engine reports as 255.
const EXTERNAL_KILL_CODES: [i64; 3] = [128 + 9, 128 + 15, 255];

/// Exit codes of an init whose permit ran out because the node did not renew it.
const PERMIT_EXPIRED_CODES: [i64; 2] =
    [permit::EXPIRED_EXIT_CODE as i64, permit::EXPIRED_BEFORE_START_EXIT_CODE as i64];

/// Returns the attempt's outcome and reason. The init's report normally wins, because the init saw the steps.
/// But a cancel that nobody requested means that the container was stopped from outside, so the attempt is
/// lost.
pub(crate) fn conclude(
    cause: Option<StopCause>,
    end: Option<(Outcome, String)>,
    exit: &Result<Exit, Error>,
    cancel_requested: bool,
    size: JobSize,
) -> Conclusion {
    let was_oom_killed = exit.as_ref().is_ok_and(|exit| exit.oom_killed);
    let memory = size.out_of_memory_message();
    let out_of_memory = |reason| Conclusion { outcome: Outcome::Failed, reason, was_oom_killed };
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

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: JobSize = JobSize {
        limits: domain::Resources { cpu_millis: 0, memory_mib: 64 },
        reserved_cpu_millis: 1000,
        is_unsized: true,
        is_divided: false,
        idle_memory_mib: 0,
        memory_option: None,
    };

    fn exit(code: i64, oom_killed: bool) -> Result<Exit, Error> {
        Ok(Exit { code, oom_killed, error: None })
    }

    fn said(outcome: Outcome) -> Option<(Outcome, String)> {
        Some((outcome, "said".to_owned()))
    }

    fn outcome(
        cause: Option<StopCause>,
        end: Option<(Outcome, String)>,
        exit: &Result<Exit, Error>,
        cancel_requested: bool,
    ) -> Outcome {
        conclude(cause, end, exit, cancel_requested, SIZE).outcome
    }

    #[test]
    fn outcome_comes_from_init_then_cause_then_exit_code() {
        use Outcome::{Cancelled, Failed, Lost, Skipped, Succeeded, TimedOut};
        let gone = Err(Error::Gone(String::new()));
        assert_eq!(outcome(None, said(Succeeded), &exit(0, false), false), Succeeded);
        assert_eq!(outcome(Some(StopCause::Killed), said(Succeeded), &exit(0, false), false), Succeeded);
        assert_eq!(outcome(Some(StopCause::Cancelled), said(Cancelled), &exit(1, false), true), Cancelled);
        assert_eq!(outcome(Some(StopCause::Killed), None, &exit(137, false), false), Lost);
        assert_eq!(outcome(Some(StopCause::Cancelled), None, &exit(137, false), true), Cancelled);
        assert_eq!(outcome(Some(StopCause::Overdue), None, &exit(137, false), false), TimedOut);
        assert_eq!(outcome(None, None, &gone, false), Lost);
        assert_eq!(outcome(None, said(Skipped), &exit(0, false), false), Failed);
        let broken = Some(StopCause::InvalidData("nonsense".to_owned()));
        assert_eq!(outcome(broken, said(Succeeded), &exit(0, false), false), Failed);
        let trouble = Some(StopCause::NodeFailure("disk full".to_owned()));
        assert_eq!(outcome(trouble, said(Succeeded), &exit(0, false), false), Lost);
        let Conclusion { outcome, reason, .. } = conclude(None, said(Failed), &exit(1, true), false, SIZE);
        assert_eq!(outcome, Failed);
        assert!(reason.contains("said") && reason.contains("64 MiB"), "{reason}");
        let Conclusion { outcome, reason, .. } = conclude(None, None, &exit(3, false), false, SIZE);
        assert!(outcome == Failed && reason.contains("code 3"), "{reason}");
    }

    #[test]
    fn lack_of_memory_is_known_from_the_exit_and_not_from_the_reason() {
        let killed = |end, exit| conclude(None, end, &exit, false, SIZE).was_oom_killed;
        assert!(killed(said(Outcome::Failed), exit(1, true)));
        assert!(killed(None, exit(137, true)));
        assert!(!killed(said(Outcome::Succeeded), exit(0, true)));
        assert!(!killed(Some((Outcome::Failed, SIZE.out_of_memory_message())), exit(1, false)));
    }

    #[test]
    fn an_order_that_cannot_be_given_for_want_of_disk_is_not_the_jobs_fault() {
        use std::io::{Error, ErrorKind};
        let of = |error: Error| StopCause::from_order_error(3, &error);
        for error in
            [ErrorKind::StorageFull.into(), ErrorKind::QuotaExceeded.into(), Error::from_raw_os_error(5)]
        {
            assert!(
                matches!(of(error), StopCause::NodeFailure(why) if why.starts_with("cannot give its init order 3: "))
            );
        }
        for kind in [ErrorKind::AlreadyExists, ErrorKind::NotFound, ErrorKind::IsADirectory] {
            assert!(matches!(of(kind.into()), StopCause::InvalidData(_)), "{kind}");
        }
    }

    #[test]
    fn an_end_from_outside_that_nobody_asked_for_is_a_loss() {
        use Outcome::{Cancelled, Failed, Lost, TimedOut};
        // The engine or the machine stops: the init gets TERM and reports a cancel.
        assert_eq!(outcome(None, said(Cancelled), &exit(1, false), false), Lost);
        // The same after someone cancelled the job, even if this node has not been told yet.
        assert_eq!(outcome(None, said(Cancelled), &exit(1, false), true), Cancelled);
        // The node gave the attempt up while or before it heard of a cancel. The replicated state decides
        // what happens to the job.
        assert_eq!(outcome(Some(StopCause::Killed), said(Cancelled), &exit(1, false), true), Lost);
        assert_eq!(outcome(Some(StopCause::Overdue), said(Cancelled), &exit(1, false), false), TimedOut);
        let of_disk = i64::from(disk::DISK_FAILURE_EXIT_CODE);
        for code in EXTERNAL_KILL_CODES.into_iter().chain(PERMIT_EXPIRED_CODES).chain([of_disk]) {
            assert_eq!(outcome(None, None, &exit(code, false), false), Lost, "{code}");
        }
        assert_eq!(
            outcome(None, None, &exit(137, true), false),
            Failed,
            "killed by the kernel, out of memory"
        );
        let refused = Err(Error::Refused { action: "wait", why: "no".to_owned() });
        assert_eq!(outcome(None, None, &refused, false), Lost);
    }
}
