//! Explains in words why a job is in its state.

use std::collections::{BTreeSet, VecDeque};

use cluster_state::{ClusterState, HoldReason, WaitExplainer};
use domain::{ApprovalCause, AttemptId, Condition, Job, JobId, JobState, Outcome};

/// Explains why a job is waiting or, once it has finished, why it did not succeed.
pub(super) fn explain(
    state: &ClusterState,
    waits: &WaitExplainer<'_>,
    id: JobId,
    job: &Job,
) -> Option<String> {
    match job.state {
        JobState::Waiting(_) => {
            let needs = job.needs.iter().filter_map(|index| state.jobs.get(&JobId { index: *index, ..id }));
            let group = job.group.and_then(|index| state.jobs.get(&JobId { index, ..id }));
            let needs = needs.filter(|need| need.outcome().is_none());
            let group = group.filter(|group| group.state != JobState::Open);
            let open: Vec<_> = needs.chain(group).map(|need| &*need.key).collect();
            Some(format!("waits for {}", open.join(", ")))
        }
        JobState::Queued if state.is_drill() => Some("this cluster is a drill, and starts no job".to_owned()),
        JobState::Queued => waits.why(id, job).map(|why| why.to_string()),
        JobState::Finished(outcome) => outcome_reason(state, id, job, outcome).filter(|why| !why.is_empty()),
        JobState::Held => state.hold_reason(id).map(|hold| hold_reason(state, hold, id, job)),
        JobState::Deciding => Some("its expressions are being evaluated".to_owned()),
        JobState::Open => Some("waits for its members".to_owned()),
        JobState::Placed | JobState::Running => {
            if let Some(by) = state.preempted.get(&id).filter(|_| !job.cancel_requested) {
                return Some(format!("it is being preempted by job {by}, which has a higher priority"));
            }
            let is_paused = state.paused_attempts.contains(&job.attempt_id(id));
            match (state.paused_runs.contains(&id.run), is_paused) {
                (true, true) => Some("its run is paused".to_owned()),
                (true, false) => Some("it is being paused".to_owned()),
                (false, true) => Some("it is being resumed".to_owned()),
                (false, false) => super::kept_until(state, id, job).map(|until| {
                    format!(
                        "it has failed, and is kept until {}: troupe shell {id}",
                        common::text::rfc3339(until)
                    )
                }),
            }
        }
    }
}

fn hold_reason(state: &ClusterState, hold: HoldReason, id: JobId, job: &Job) -> String {
    match hold {
        HoldReason::WaitTimer => {
            let environment = job.environment.as_deref().unwrap_or_default();
            let until = state.backoffs.get(&id);
            format!(
                "{} {environment:?} until {}",
                hold.as_str(),
                common::text::rfc3339(until.map_or(0, |at| at.0))
            )
        }
        HoldReason::Approval => match state.approval_cause(id.run) {
            None | Some(ApprovalCause::Fork) => format!("{}: troupe run approve {}", hold.as_str(), id.run),
            Some(cause) => {
                format!("{}, so its run waits for approval: troupe run approve {}", cause.as_str(), id.run)
            }
        },
        HoldReason::Review if state.is_risky_repeat(id) => {
            format!(
                "it may have run before the restore, so it waits until somebody approves it: troupe job approve {id}"
            )
        }
        HoldReason::Review => {
            let approvers = state.approvers_of_job(id, state.now);
            if let Some(why) = approvers.and_then(|all| super::describe_missing_approver(state, id, &all)) {
                return why;
            }
            let environment = job.environment.as_deref().unwrap_or_default();
            format!("{} {environment:?}: troupe job approve {id}", hold.as_str())
        }
        _ => hold.as_str().to_owned(),
    }
}

fn outcome_reason(state: &ClusterState, id: JobId, job: &Job, outcome: Outcome) -> Option<String> {
    let job_reason = || state.reasons.get(&id).map(ToString::to_string);
    let attempt_reason =
        || Some(state.attempts.get(&AttemptId { job: id, number: job.attempts })?.reason.to_string());
    match outcome {
        Outcome::Succeeded => None,
        Outcome::Skipped => job_reason().or_else(|| skip_reason(state, id, job)),
        Outcome::Cancelled => job_reason().or_else(attempt_reason),
        // The job's own reason may only say who cancelled it, so the attempt's comes first.
        _ if job.cancel_requested => attempt_reason().or_else(job_reason),
        _ => job_reason().or_else(attempt_reason),
    }
}

/// Explains why a job was skipped, usually by naming its nearest dependency that did not succeed.
fn skip_reason(state: &ClusterState, id: JobId, job: &Job) -> Option<String> {
    if job.condition == Condition::Failure {
        return Some("it runs only after a failure, and no job before it failed".to_owned());
    }
    let mut open = VecDeque::from([job]);
    let mut seen = BTreeSet::new();
    while let Some(after) = open.pop_front() {
        for index in after.needs.iter().filter(|index| seen.insert(**index)) {
            let Some(before) = state.jobs.get(&JobId { index: *index, ..id }) else { continue };
            let what = match before.result() {
                Some(Outcome::Succeeded) | None => {
                    open.push_back(before);
                    continue;
                }
                Some(Outcome::Skipped) => "was skipped",
                Some(Outcome::Cancelled) => "was cancelled",
                Some(Outcome::Failed) => "failed",
                Some(Outcome::TimedOut) => "timed out",
                Some(Outcome::Lost) => "was lost",
            };
            let who = if after.key == job.key { "it".to_owned() } else { format!("{:?}", after.key) };
            return Some(format!("{who} needs {:?}, which {what}", before.key));
        }
    }
    let group = job.group.and_then(|index| state.jobs.get(&JobId { index, ..id }));
    let group = group.filter(|group| group.outcome() == Some(Outcome::Skipped))?;
    Some(format!("it is part of {:?}, which was skipped", group.key))
}
