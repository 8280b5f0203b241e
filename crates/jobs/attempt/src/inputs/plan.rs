//! Converts a job's specification for the init, and computes its time limits. Pure.

use std::time::Duration;

use domain::{Action, DeferredAction, JobSpec, StepSpec};
use job_protocol::{stopping, wire};

/// How long to keep reading after a step has ended, if a leftover process holds the step's pipes open.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of frames that the init writes per order, not counting output and files. Includes one frame
/// for an order that the init refused earlier.
const MAX_EVENTS_PER_ORDER: usize = 3;
/// Maximum number of orders per step: the step itself, the wait for it if it runs in the background, and its
/// action's pre and post steps.
const MAX_ORDERS_PER_STEP: usize = 4;
/// Assumed maximum number of steps in the actions that a job reads from its workspace.
const MAX_LATE_STEPS: usize = 10_000;

/// Builds the init's job-wide settings. `workspace` is the path as the init sees it.
pub fn init_plan(spec: &JobSpec, workspace: String, grace: Duration) -> wire::Plan {
    wire::Plan {
        workspace,
        timeout_ms: u64::from(spec.timeout_seconds) * 1000,
        grace_ms: grace.as_millis() as u64,
        drain_ms: DRAIN_TIMEOUT.as_millis() as u64,
    }
}

/// Returns the most frames that a well-behaved init can write for this job, not counting output and files.
pub fn max_events(spec: &JobSpec) -> usize {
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

/// Returns whether any step's action may match `wanted`. Actions read from the workspace are not known yet,
/// so they always count as a match.
pub fn may_have_action(steps: &[StepSpec], wanted: &dyn Fn(&Action) -> bool) -> bool {
    any_step(steps, &|step| {
        matches!(step.late.as_deref(), Some(DeferredAction::InWorkspace { .. })) || wanted(&step.action)
    })
}

/// Also looks at the steps of composite actions.
pub fn any_step(steps: &[StepSpec], wanted: &dyn Fn(&StepSpec) -> bool) -> bool {
    steps.iter().any(|step| {
        wanted(step) || matches!(&step.action, Action::Composite { steps, .. } if any_step(steps, wanted))
    })
}

/// Returns the longest time from a job's start until it has ended or begins to clean up. The init enforces this limit
/// itself.
pub(crate) fn max_duration(spec: &JobSpec, grace: Duration) -> Duration {
    Duration::from_secs(u64::from(spec.timeout_seconds)) + max_shutdown_time(grace)
}

/// Returns the longest time that the init needs to stop the running steps and drain their output, with room to spare. An
/// adopted init of release 0.6 also cleans up within this time.
pub(crate) fn max_shutdown_time(grace: Duration) -> Duration {
    grace * 3 + DRAIN_TIMEOUT * 2 + Duration::from_secs(1)
}

/// Returns the longest time for the steps that run after a cancel or the job's time limit, and for stopping the last.
pub(crate) fn max_cleanup_time(grace: Duration) -> Duration {
    Duration::from_secs(stopping::CLEANUP_MINUTES * 60) + max_shutdown_time(grace)
}
