//! Finds a job's set-up: the leading steps that only install what the job needs (docs/reference/reuse.md).

mod actions;
mod arguments;
mod commands;
mod dependencies;
mod downloads;
mod error;
mod installs;
mod processes;
mod scope;
mod scripts;
mod syntax;
mod versions;

pub use dependencies::names_run;
pub use error::{NoSetup, Obstacle, StepObstacle};
pub use installs::{Fixedness, LockFile};
pub use processes::Process;
pub(crate) use scope::SetupScope;
pub use scripts::{SplitScript, split_script};
pub use versions::{is_exact_rust, is_moving_alias};

use domain::{Action, Outcome, StepSpec};

use crate::expression::{Environment, EnvironmentError, Status, Value};
use crate::steps::{ActionLookup, NextAction, OrderResult, SequencerInput, StepSequencer};
use dependencies::TokenNames;

/// How far a job's set-up goes, if its steps have no outputs. With their real outputs it may end earlier.
#[derive(Debug, Clone)]
pub struct Setup {
    /// The number of the job's steps that it includes, in whole or in part.
    pub steps: usize,
    /// Whether it includes only the head of a script.
    is_split: bool,
    /// The first step that cannot belong to it. None if `x-troupe.setup` states the end, or if there is no such step.
    end: Option<StepObstacle>,
    /// The variables that have the job's token. They are empty while a snapshot is built.
    pub token_variables: Vec<String>,
    /// The lock files that it needs.
    pub lock_files: Vec<LockFile>,
    scope: SetupScope,
}

impl Setup {
    /// Goes through the job without running anything.
    ///
    /// # Errors
    /// Says why the job has no set-up that can be reused.
    pub fn find(input: SequencerInput) -> Result<Self, NoSetup> {
        Self::find_without(input, Vec::new())
    }

    /// The same for a commit that lacks these lock files.
    ///
    /// # Errors
    /// Says why the job has no set-up that can be reused.
    pub fn find_without(input: SequencerInput, missing_lock_files: Vec<LockFile>) -> Result<Self, NoSetup> {
        let spec = std::sync::Arc::clone(&input.spec);
        let mut scope = SetupScope::default();
        scope.missing_lock_files = missing_lock_files;
        match spec.setup_steps.map(usize::from) {
            Some(0) => return Err(NoSetup::TurnedOff),
            Some(stated) if stated >= spec.steps.len() => return Err(NoSetup::OnlySetup),
            Some(stated) => {
                scope.limit = Some(vec![stated - 1]);
                scope.is_stated = true;
            }
            None => {}
        }
        if let Some(index) = spec.steps.iter().position(has_pre_hook) {
            return Err(NoSetup::Step(StepObstacle { index, obstacle: Obstacle::PreHook }));
        }
        scope.token = TokenNames::of_job(&spec)?;
        let found = predict(StepSequencer::new(input).within(scope.clone()));
        let last = match (found.last_install, found.end.clone()) {
            (_, Some(end)) if scope.is_stated => return Err(NoSetup::Step(end)),
            (None, Some(end)) if end.is_floating() => return Err(NoSetup::Step(end)),
            (None, end) => return Err(NoSetup::InstallsNothing { end }),
            (Some(_), None) if !scope.is_stated && !found.goes_on => return Err(NoSetup::OnlySetup),
            (Some(last), _) => last,
        };
        // What follows the last install is quick, and its output may be what it is for.
        let steps = scope.limit.get_or_insert(last)[0] + 1;
        Ok(Self {
            steps,
            is_split: found.is_split,
            end: found.end,
            token_variables: found.token.variables,
            lock_files: found.lock_files,
            scope,
        })
    }

    /// Returns the install that would belong to it if it were fixed.
    #[must_use]
    pub fn floating_install(&self) -> Option<&StepObstacle> {
        self.end.as_ref().filter(|end| end.is_floating())
    }

    /// Returns whether its last step goes on with something else.
    #[must_use]
    pub fn ends_within_step(&self) -> bool {
        self.end.as_ref().is_some_and(|end| end.index < self.steps)
    }

    /// Returns a sequencer that ends with the set-up, and leaves the post-job hooks to the jobs that reuse it.
    #[must_use]
    pub fn sequencer(&self, input: SequencerInput) -> StepSequencer {
        StepSequencer::new(input).within(self.scope.clone())
    }
}

impl std::fmt::Display for Setup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match (&self.end, self.is_split) {
            (_, true) if self.floating_install().is_none() => {
                write!(f, "ends within step {}, whose other commands may test or publish", self.steps)
            }
            (Some(end), _) if self.ends_within_step() => {
                write!(f, "ends within step {}, which then {}", self.steps, end.obstacle)
            }
            (Some(end), _) => write!(f, "ends after step {}; {end}", self.steps),
            (None, _) if self.scope.is_stated => {
                write!(f, "ends after step {}, as x-troupe.setup says", self.steps)
            }
            (None, _) => write!(f, "ends after step {}, the last that installs", self.steps),
        }
    }
}

/// Lets each step succeed without outputs.
fn predict(mut sequencer: StepSequencer) -> SetupScope {
    loop {
        match sequencer.next(&AnyHash) {
            NextAction::Order(order) => {
                let (written, answer) = Default::default();
                let result = OrderResult {
                    exit_code: Some(0),
                    signal: None,
                    outcome: Outcome::Succeeded,
                    written,
                    answer,
                };
                sequencer.complete_order(order.number, result);
            }
            NextAction::Read(wanted) => sequencer.provide_action(wanted.step, ActionLookup::Unchanged),
            NextAction::Wait | NextAction::Done(_) => return sequencer.into_scope(),
        }
    }
}

/// Answers `hashFiles` as if some file matched.
struct AnyHash;

impl Environment for AnyHash {
    fn status(&self, _: Status, _: &[Value]) -> Result<bool, EnvironmentError> {
        Err(EnvironmentError::StatusOutsideCondition)
    }

    fn hash_files(&self, _: &[String]) -> Result<String, EnvironmentError> {
        Ok("0".repeat(64))
    }
}

fn has_pre_hook(step: &StepSpec) -> bool {
    match &step.action {
        Action::Program(program) => program.source.is_some() && !program.pre.program.is_empty(),
        Action::Composite { steps, source, .. } => source.is_some() && steps.iter().any(has_pre_hook),
        _ => false,
    }
}
