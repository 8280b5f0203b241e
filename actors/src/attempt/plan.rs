//! Converts a job's specification for the init, and computes its time limits. Pure.

use std::time::Duration;

use domain::{Action, JobSpec, LateAction, StepSpec};
use init::wire;

/// How long to wait for output after a step has ended, if a process that it left behind keeps its pipes open.
const DRAIN: Duration = Duration::from_secs(2);
/// Maximum number of frames that the init writes for one order, without files: its own, and one for an order
/// that it refused before.
const EVENTS_OF_AN_ORDER: usize = 3;
/// Maximum number of orders for one step: the step itself, the wait for it in the background, and what its action
/// does before and after all steps.
const ORDERS_OF_A_STEP: usize = 4;
/// For all steps of the actions that a job reads from its workspace.
const LATE_STEPS: usize = 10_000;

/// The settings for the whole job. `workspace` is the path that the init sees.
pub(super) fn of(spec: &JobSpec, workspace: String, grace: Duration) -> wire::Plan {
    wire::Plan {
        workspace,
        timeout_ms: u64::from(spec.timeout_seconds) * 1000,
        grace_ms: grace.as_millis() as u64,
        drain_ms: DRAIN.as_millis() as u64,
    }
}

/// Maximum number of frames, other than output and files, that an init can have reason to write.
pub(super) fn events(spec: &JobSpec) -> usize {
    let late = if may_have(&spec.steps, &|_| false) { LATE_STEPS } else { 0 };
    (steps(&spec.steps) + late) * ORDERS_OF_A_STEP * EVENTS_OF_AN_ORDER + 1
}

fn steps(all: &[StepSpec]) -> usize {
    let of = |step: &StepSpec| match &step.action {
        Action::Composite { steps: inner, .. } => steps(inner),
        _ => 1,
    };
    all.iter().map(of).sum()
}

/// Whether a step has such an action. One that is read from the workspace may have any.
pub(super) fn may_have(steps: &[StepSpec], wanted: &dyn Fn(&Action) -> bool) -> bool {
    steps.iter().any(|step| {
        matches!(step.late.as_deref(), Some(LateAction::InWorkspace { .. }))
            || wanted(&step.action)
            || matches!(&step.action, Action::Composite { steps, .. } if may_have(steps, wanted))
    })
}

/// The longest time from a job's start to its last frame. The init enforces this itself.
pub(super) fn longest(spec: &JobSpec, grace: Duration) -> Duration {
    Duration::from_secs(u64::from(spec.timeout_seconds)) + winding_up(grace)
}

/// The longest time that the init takes to end after it was told to: grace periods for the step and for
/// `always` steps including the last one, and time for their output.
pub(super) fn winding_up(grace: Duration) -> Duration {
    grace * 3 + DRAIN * 2 + Duration::from_secs(1)
}
