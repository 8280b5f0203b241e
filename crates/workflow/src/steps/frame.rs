//! A list of steps being run: those of the job, or those of an action within it.

use std::sync::Arc;

use domain::{ActionSource, DeferredAction, Outcome, StepSpec, Variables};

use super::evaluate::to_object;
use crate::expression::{Object, Value};
use crate::graph;

/// A list of steps and its progress.
#[derive(Debug, Clone)]
pub(super) struct StepFrame {
    pub(super) steps: Arc<[StepSpec]>,
    /// The index of the current or next step.
    pub(super) at: usize,
    /// The context `steps`: finished steps that have an id.
    done: Vec<(String, Value)>,
    /// The first failure, except for steps that may fail.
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
    /// Environment variables of the step that uses the action, and of those around that step.
    pub(super) env: Variables,
    /// The timeout of the step that uses the action, which covers all steps of the action. 0 if there is
    /// none.
    pub(super) limit_ms: u64,
    /// When the timeout ends. Set when the first step of the action starts.
    pub(super) ends_at: Option<u64>,
    /// Whether the step that uses the action may fail.
    pub(super) may_fail: bool,
    /// Whether the condition of that step also holds after a cancel.
    pub(super) runs_after_cancel: bool,
}

impl CompositeAction {
    /// Milliseconds until the timeout ends. None if there is no timeout.
    pub(super) fn remaining_ms(&self, now: u64) -> Option<u64> {
        let left = self.ends_at.map_or(self.limit_ms, |end| end.saturating_sub(now));
        (self.limit_ms > 0).then_some(left)
    }
}

impl StepFrame {
    pub(super) fn new(steps: &[StepSpec], action: Option<CompositeAction>) -> Self {
        Self { steps: steps.into(), at: 0, done: Vec::new(), outcome: None, action }
    }

    /// The current or next step.
    pub(super) fn step(&self) -> Option<&StepSpec> {
        self.steps.get(self.at)
    }

    /// The time is over: skips the remaining steps.
    pub(super) fn time_out(&mut self) {
        self.outcome.get_or_insert(Outcome::TimedOut);
        self.at = self.steps.len();
    }

    pub(super) fn failed(&self) -> bool {
        self.outcome.is_some()
    }

    /// What the condition of the current step asks about.
    pub(super) fn status(&self, cancelled: bool) -> graph::StepStatus {
        let lasting = self.action.as_ref().is_some_and(|action| action.runs_after_cancel);
        graph::StepStatus {
            failed: self.failed(),
            cancelled,
            runs_after_cancel: lasting && self.outcome != Some(Outcome::Cancelled),
        }
    }

    /// The context `steps`.
    pub(super) fn context(&self) -> Value {
        let mut all = Object::default();
        // Of steps with the same id, the last one counts, and `insert` keeps the first value.
        for (id, end) in self.done.iter().rev() {
            all.insert(id, end.clone());
        }
        Value::Object(Arc::new(all))
    }

    /// Ends the current step and returns its conclusion. A failure that is allowed counts as a success.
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

    /// Adds a step to the context `steps`, and returns its conclusion.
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

/// The id of a step. Without one, the name that GitHub gives: the kind of step, with a number from the second
/// one on.
pub(super) fn step_name(steps: &[StepSpec], at: usize) -> String {
    let Some(step) = steps.get(at) else { return String::new() };
    if !step.id.is_empty() {
        return step.id.clone();
    }
    let name = kind(step);
    let alike = |other: &&StepSpec| other.id.is_empty() && kind(other) == name;
    match steps[..at].iter().filter(alike).count() {
        0 => name,
        before => format!("{name}_{}", before + 1),
    }
}

/// The kind of a step, as part of its generated name.
fn kind(step: &StepSpec) -> String {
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

/// The word used in contexts.
fn outcome_name(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Succeeded => "success",
        Outcome::Skipped => "skipped",
        Outcome::Cancelled => "cancelled",
        Outcome::Failed | Outcome::TimedOut | Outcome::Lost => "failure",
    }
}
