//! The outcome of an attempt.

use attempt::internals::outcome::{
    Conclusion, EXTERNAL_KILL_CODES, PERMIT_EXPIRED_CODES, StopCause, conclude,
};
use attempt::internals::size::JobSize;
use containers::{Error, Exit};
use domain::Outcome;
use job_protocol::{disk, stopping};

const SIZE: JobSize = JobSize {
    limits: domain::Resources { cpu_millis: 0, memory_mib: 64 },
    reserved_cpu_millis: 1000,
    is_unsized: true,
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
    assert_eq!(outcome(None, None, &exit(0, false), false), Lost);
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
    for error in [ErrorKind::StorageFull.into(), ErrorKind::QuotaExceeded.into(), Error::from_raw_os_error(5)]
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
    assert_eq!(outcome(None, None, &exit(137, true), false), Failed, "killed by the kernel, out of memory");
    let refused = Err(Error::Refused { action: "wait", why: "no".to_owned() });
    assert_eq!(outcome(None, None, &refused, false), Lost);
}

#[test]
fn job_that_refused_signals_have_ended_keeps_the_outcome_of_its_step() {
    let at_timeout = exit(stopping::REFUSED_AT_TIMEOUT_EXIT_CODE.into(), false);
    let at_cancel = exit(stopping::REFUSED_AT_CANCEL_EXIT_CODE.into(), false);

    let Conclusion { outcome: timed_out, reason, .. } = conclude(None, None, &at_timeout, false, SIZE);
    assert!(timed_out == Outcome::TimedOut && reason.contains("cannot send signals"), "{reason}");
    assert_eq!(outcome(Some(StopCause::Cancelled), None, &at_cancel, true), Outcome::Cancelled);
    assert_eq!(outcome(None, None, &at_cancel, false), Outcome::Failed, "of a background step");
}
