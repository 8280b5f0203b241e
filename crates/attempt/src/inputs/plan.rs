//! Converts a job's specification for the init, and computes its time limits. Pure.

use std::time::Duration;

use domain::{Action, DeferredAction, JobSpec, StepSpec};
use init::wire;

/// How long to wait for output after a step has ended, if a process that it left behind keeps its pipes open.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of frames that the init writes for one order, without files: its own, and one for an order
/// that it refused before.
const MAX_EVENTS_PER_ORDER: usize = 3;
/// Maximum number of orders for one step: the step itself, the wait for it in the background, and what its action
/// does before and after all steps.
const MAX_ORDERS_PER_STEP: usize = 4;
/// Assumed maximum number of steps in the actions that a job reads from its workspace.
const MAX_LATE_STEPS: usize = 10_000;

/// The settings for the whole job. `workspace` is the path that the init sees.
pub(crate) fn init_plan(spec: &JobSpec, workspace: String, grace: Duration) -> wire::Plan {
    wire::Plan {
        workspace,
        timeout_ms: u64::from(spec.timeout_seconds) * 1000,
        grace_ms: grace.as_millis() as u64,
        drain_ms: DRAIN_TIMEOUT.as_millis() as u64,
    }
}

/// Maximum number of frames, other than output and files, that an init can have reason to write.
pub(crate) fn max_events(spec: &JobSpec) -> usize {
    let late = if may_have_action(&spec.steps, &|_| false) { MAX_LATE_STEPS } else { 0 };
    (count_steps(&spec.steps) + late) * MAX_ORDERS_PER_STEP * MAX_EVENTS_PER_ORDER + 1
}

fn count_steps(all: &[StepSpec]) -> usize {
    let count = |step: &StepSpec| match &step.action {
        Action::Composite { steps: inner, .. } => count_steps(inner),
        _ => 1,
    };
    all.iter().map(count).sum()
}

/// Whether any step has a matching action. True for actions that are read from the workspace, which are not known yet.
pub(crate) fn may_have_action(steps: &[StepSpec], wanted: &dyn Fn(&Action) -> bool) -> bool {
    steps.iter().any(|step| {
        matches!(step.late.as_deref(), Some(DeferredAction::InWorkspace { .. }))
            || wanted(&step.action)
            || matches!(&step.action, Action::Composite { steps, .. } if may_have_action(steps, wanted))
    })
}

/// The longest time from a job's start to its last frame. The init enforces this itself.
pub(crate) fn max_duration(spec: &JobSpec, grace: Duration) -> Duration {
    Duration::from_secs(u64::from(spec.timeout_seconds)) + max_shutdown_time(grace)
}

/// The longest time that the init takes to end after it was told to: grace periods for the step and for
/// `always` steps including the last one, and time for their output.
pub(crate) fn max_shutdown_time(grace: Duration) -> Duration {
    grace * 3 + DRAIN_TIMEOUT * 2 + Duration::from_secs(1)
}
