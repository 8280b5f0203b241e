//! Decides whether a job or a step runs, based on how earlier ones ended. Rules: GitHub, "Status check
//! functions" and "Using jobs".

use crate::diagnostic::Diagnostic;
use crate::expression::{Environment, EnvironmentError, Object, Options, Status, Value, evaluate};
use crate::model::Condition;

/// How a job ended, as in `needs.*.result`. A failed job with `continue-on-error` counts as a success.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Outcome {
    Success,
    /// A step failed, or the job could not run.
    Failure,
    Cancelled,
    /// The job's condition was false.
    Skipped,
}

impl Outcome {
    /// Returns the outcome as it appears in the `needs` context.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Success => "success",
            Self::Failure => "failure",
            Self::Cancelled => "cancelled",
            Self::Skipped => "skipped",
        }
    }
}

/// The outcomes of all jobs that a job needs, directly or indirectly. Status functions in its `if` test
/// these.
#[derive(Debug, Clone, Default)]
pub struct UpstreamJobs<'a> {
    /// Each job's id and outcome.
    pub jobs: Vec<(&'a str, Outcome)>,
    /// Whether the run was cancelled.
    pub cancelled: bool,
}

/// Returns all jobs that `job` needs, directly or indirectly, nearest first and without duplicates. `needs`
/// lists each job's direct dependencies and may contain cycles. Returns an empty list for an unknown job.
#[must_use]
pub fn ancestors(job: usize, needs: &[Vec<usize>]) -> Vec<usize> {
    let mut found = Vec::new();
    let mut seen = vec![false; needs.len()];
    let mut waiting: std::collections::VecDeque<usize> =
        needs.get(job).into_iter().flatten().copied().collect();
    while let Some(next) = waiting.pop_front() {
        if let Some(seen) = seen.get_mut(next)
            && !std::mem::replace(seen, true)
        {
            found.push(next);
            waiting.extend(&needs[next]);
        }
    }
    found
}

/// Evaluates a job's condition. False means that the job is skipped. An error has the condition's position.
pub fn job_runs(
    condition: &Condition,
    before: &UpstreamJobs<'_>,
    contexts: &Object,
) -> Result<bool, Diagnostic> {
    evaluate_condition(condition, before, contexts)
}

/// The status that a step's condition depends on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StepStatus {
    /// Whether an earlier step without `continue-on-error` has failed.
    pub failed: bool,
    /// Whether the job was cancelled.
    pub cancelled: bool,
    /// Whether the step belongs to an action that keeps running after a cancel. If so, `success()` and
    /// `failure()` ignore the cancel.
    pub runs_after_cancel: bool,
}

impl StepStatus {
    pub(crate) fn is_interrupted(self) -> bool {
        self.cancelled && !self.runs_after_cancel
    }
}

/// Evaluates a step's condition. `files` implements `hashFiles`. An error has the condition's position.
pub fn step_runs(
    condition: &Condition,
    steps: StepStatus,
    files: &dyn Environment,
    contexts: &Object,
) -> Result<bool, Diagnostic> {
    evaluate_condition(condition, &StepEnvironment { steps, files }, contexts)
}

fn evaluate_condition(
    condition: &Condition,
    environment: &dyn Environment,
    contexts: &Object,
) -> Result<bool, Diagnostic> {
    let value = evaluate(&condition.expression, contexts, environment, Options::default());
    value.map(|value| value.is_truthy()).map_err(|error| condition.at.invalid(error.to_string()))
}

impl Environment for UpstreamJobs<'_> {
    /// `success()` is true only if all earlier jobs succeeded. A skipped job does not count as a success,
    /// even an indirect one. If names are given, only those jobs count.
    fn status(&self, asked: Status, of: &[Value]) -> Result<bool, EnvironmentError> {
        let named: Vec<_> = of.iter().map(Value::as_text).collect();
        let counts = |name: &str| named.is_empty() || named.iter().any(|one| one.eq_ignore_ascii_case(name));
        let mut jobs = self.jobs.iter().filter(|(name, _)| counts(name)).map(|(_, outcome)| *outcome);
        Ok(match asked {
            Status::Always => true,
            Status::Cancelled => self.cancelled,
            Status::Success => !self.cancelled && jobs.all(|outcome| outcome == Outcome::Success),
            Status::Failure => !self.cancelled && jobs.any(|outcome| outcome == Outcome::Failure),
        })
    }

    fn hash_files(&self, _: &[String]) -> Result<String, EnvironmentError> {
        Err(EnvironmentError::JobNotStarted)
    }
}

struct StepEnvironment<'a> {
    steps: StepStatus,
    files: &'a dyn Environment,
}

impl Environment for StepEnvironment<'_> {
    fn status(&self, asked: Status, _: &[Value]) -> Result<bool, EnvironmentError> {
        let StepStatus { failed, cancelled, .. } = self.steps;
        let is_interrupted = self.steps.is_interrupted();
        Ok(match asked {
            Status::Always => true,
            Status::Cancelled => cancelled,
            Status::Success => !failed && !is_interrupted,
            Status::Failure => failed && !is_interrupted,
        })
    }

    fn hash_files(&self, patterns: &[String]) -> Result<String, EnvironmentError> {
        self.files.hash_files(patterns)
    }
}
