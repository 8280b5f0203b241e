//! Tracks the progress of one list of steps: either the job's own steps or those of a composite action.

use std::sync::Arc;

use domain::{ActionSource, DeferredAction, Outcome, StepSpec, Variables};

use super::evaluate::to_object;
use crate::expression::{Object, Value};
use crate::graph;

/// One level in the stack of nested step lists.
#[derive(Debug, Clone)]
pub(super) struct StepFrame {
    pub(super) steps: Arc<[StepSpec]>,
    /// The index of the current or next step.
    pub(super) at: usize,
    /// The results of the finished steps that have an id, for the `steps` context.
    done: Vec<(String, Value)>,
    /// The outcome of the first failed step, ignoring steps with `continue-on-error`.
    pub(super) outcome: Option<Outcome>,
    /// None for the steps of the job itself.
    pub(super) action: Option<CompositeAction>,
}

/// A composite action that is being run.
#[derive(Debug, Clone)]
pub(super) struct CompositeAction {
    /// The action's directory, as its steps see it.
    pub(super) path: String,
    /// None if the action is in the run's own repository.
    pub(super) source: Option<ActionSource>,
    pub(super) inputs: Value,
    pub(super) outputs: Variables,
    /// The `env` of the step that uses the action, including the `env` of any enclosing actions.
    pub(super) env: Variables,
    /// The timeout of the step that uses the action, which covers all steps of the action. 0 if there is
    /// none.
    pub(super) limit_ms: u64,
    /// The timeout's deadline, in milliseconds. Set when the action's first step starts.
    pub(super) ends_at: Option<u64>,
    /// Whether the step that uses the action has `continue-on-error`.
    pub(super) may_fail: bool,
    /// Whether the step that uses the action would also run after the job is cancelled.
    pub(super) runs_after_cancel: bool,
}

impl CompositeAction {
    /// Returns the milliseconds left until the action times out, or None if it has no timeout.
    pub(super) fn remaining_ms(&self, now: u64) -> Option<u64> {
        let left = self.ends_at.map_or(self.limit_ms, |end| end.saturating_sub(now));
        (self.limit_ms > 0).then_some(left)
    }
}

impl StepFrame {
    pub(super) fn new(steps: &[StepSpec], action: Option<CompositeAction>) -> Self {
        Self { steps: steps.into(), at: 0, done: Vec::new(), outcome: None, action }
    }

    /// Returns the current step, or None after the last step.
    pub(super) fn step(&self) -> Option<&StepSpec> {
        self.steps.get(self.at)
    }

    /// Marks the frame as timed out and skips its remaining steps.
    pub(super) fn time_out(&mut self) {
        self.outcome.get_or_insert(Outcome::TimedOut);
        self.at = self.steps.len();
    }

    pub(super) fn failed(&self) -> bool {
        self.outcome.is_some()
    }

    /// Returns the status that the current step's `if` is evaluated against.
    pub(super) fn status(&self, cancelled: bool) -> graph::StepStatus {
        let lasting = self.action.as_ref().is_some_and(|action| action.runs_after_cancel);
        graph::StepStatus {
            failed: self.failed(),
            cancelled,
            runs_after_cancel: lasting && self.outcome != Some(Outcome::Cancelled),
        }
    }

    /// Builds the `steps` context.
    pub(super) fn context(&self) -> Value {
        let mut all = Object::default();
        // Iterate in reverse: the last step with a given id must win, and `insert` keeps the first value.
        for (id, end) in self.done.iter().rev() {
            all.insert(id, end.clone());
        }
        Value::Object(Arc::new(all))
    }

    /// Finishes the current step and returns its conclusion. If `may_fail` is set, a failure concludes as a
    /// success.
    pub(super) fn finish(
        &mut self,
        outcome: Outcome,
        may_fail: bool,
        outputs: &[(String, String)],
    ) -> Outcome {
        let conclusion = self.record(self.at, outcome, may_fail, outputs);
        if !matches!(conclusion, Outcome::Succeeded | Outcome::Skipped) {
            self.outcome.get_or_insert(conclusion);
        }
        self.at += 1;
        conclusion
    }

    /// Adds a step's result to the `steps` context, and returns the step's conclusion.
    pub(super) fn record(
        &mut self,
        step: usize,
        outcome: Outcome,
        may_fail: bool,
        outputs: &[(String, String)],
    ) -> Outcome {
        let conclusion = match outcome {
            Outcome::Failed | Outcome::TimedOut if may_fail => Outcome::Succeeded,
            other => other,
        };
        if let Some(id) = self.steps.get(step).map(|step| step.id.clone()).filter(|id| !id.is_empty()) {
            let end = Value::object([
                ("outputs", to_object(outputs)),
                ("outcome", Value::text(outcome_name(outcome))),
                ("conclusion", Value::text(outcome_name(conclusion))),
            ]);
            self.done.push((id, end));
        }
        conclusion
    }
}

/// Returns a step's id, or else a name generated as on GitHub: `__run`, `__run_2` and so on.
pub(super) fn step_name(steps: &[StepSpec], at: usize) -> String {
    let Some(step) = steps.get(at) else { return String::new() };
    if !step.id.is_empty() {
        return step.id.clone();
    }
    let name = generated_name_base(step);
    let alike = |other: &&StepSpec| other.id.is_empty() && generated_name_base(other) == name;
    match steps[..at].iter().filter(alike).count() {
        0 => name,
        before => format!("{name}_{}", before + 1),
    }
}

/// Returns the base of a step's generated name, such as `__run` or `__actions_checkout`.
fn generated_name_base(step: &StepSpec) -> String {
    let of_source = |source: &Option<ActionSource>| match source {
        Some(source) => source.repository.clone(),
        None => "self".to_owned(),
    };
    let of = match &step.action {
        _ if matches!(step.late.as_deref(), Some(DeferredAction::InWorkspace { .. })) => of_source(&None),
        domain::Action::Run { .. } => "run".to_owned(),
        domain::Action::Wait { .. } => "wait".to_owned(),
        domain::Action::Native { what, .. } => what.as_str().to_owned(),
        domain::Action::Docker { image, .. } => image.clone(),
        domain::Action::Composite { source, .. } => of_source(source),
        domain::Action::Program(program) => of_source(&program.source),
    };
    format!("__{}", of.replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "_"))
}

/// Returns the outcome as it appears in the `steps` context.
fn outcome_name(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Succeeded => "success",
        Outcome::Skipped => "skipped",
        Outcome::Cancelled => "cancelled",
        Outcome::Failed | Outcome::TimedOut | Outcome::Lost => "failure",
    }
}
