//! Records that an attempt may act outside the cluster from now on (docs/adr/0054).

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::planted_bugs::{Rule, is_lifted};
use domain::{AttemptId, Capability, JobId, JobState, Mark, MarkCause, Refusal, Release, wrong_state};

use super::check_limit;

/// Accepts the same mark twice, since a report may be repeated. Another mark means that the attempt's machine has gone
/// back in time, and would do the step again.
pub(super) fn check_mark(state: &ClusterState, id: AttemptId, mark: &Mark) -> Result<(), Refusal> {
    check_limit("step_name", mark.step_name.chars().count(), "characters", Mark::MAX_NAME_CHARS)?;
    if state.mark_of(id.job).is_some_and(|earlier| earlier != mark && earlier.cause != MarkCause::Unreported)
        && !is_lifted(Rule::OneMark)
    {
        return Err(wrong_state(format!("attempt {id}"), "past that step", "beginning it again"));
    }
    Ok(())
}

/// Keeps an earlier mark.
pub(super) fn store_mark(state: &mut ClusterState, id: AttemptId, mark: Mark) {
    state.attempts.update(&id, |attempt| *attempt.mark = attempt.mark.take().or(Some(Arc::new(mark))));
}

/// Marks an attempt that has started without a mark, if its settings need one, or if it may need one that its node
/// cannot ask for.
pub(super) fn mark_at_start(state: &mut ClusterState, id: JobId) {
    let node = state.jobs.get(&id).and_then(|job| state.nodes.get(&job.node));
    let reports_marks = node.is_some_and(|node| Release::from_version(&node.version).has(Capability::Marks));
    if !state.release.has(Capability::Marks) {
        return;
    }

    if !reports_marks {
        mark_by_forecast(state, id);
    } else if let Some(cause) = state.cause_in_settings(id) {
        mark_first_step(state, id, cause);
    }
}

/// Marks the running attempts when the cluster agrees on marks.
pub(super) fn mark_running_attempts(state: &mut ClusterState) {
    let is_running = |id: &JobId| state.jobs.get(id).is_some_and(|job| job.state == JobState::Running);
    let running = Vec::from_iter(state.held.iter().map(|((_, id), ())| *id).filter(is_running));
    for id in running {
        mark_by_forecast(state, id);
    }
}

fn mark_by_forecast(state: &mut ClusterState, id: JobId) {
    if state.may_be_marked(id) {
        mark_first_step(state, id, MarkCause::Unreported);
    }
}

fn mark_first_step(state: &mut ClusterState, id: JobId, cause: MarkCause) {
    let Some(job) = state.jobs.get(&id) else { return };
    let mark = Mark { step: 0, step_name: String::new(), cause, at: state.now };
    store_mark(state, job.attempt_id(id), mark);
}
