//! Decides, while a sequencer goes through a job, which steps still belong to the set-up.

use domain::{Action, BuiltinAction, DeferredAction, Runtime, StepSpec};

use super::actions::SetupAction;
use super::dependencies::TokenNames;
use super::scripts::{ScriptPart, first_obstacle, lock_files, setup_part};
use super::{LockFile, Obstacle, StepObstacle};
use crate::steps::{StepWork, input_variable};

/// A step is named by its index at each level of composite actions.
#[derive(Debug, Clone, Default)]
pub(crate) struct SetupScope {
    /// The set-up ends after this step at the latest.
    pub(super) limit: Option<Vec<usize>>,
    /// Whether `x-troupe.setup` vouches for all steps up to the limit.
    pub(super) is_stated: bool,
    pub(super) token: TokenNames,
    /// The last step that installs.
    pub(super) last_install: Option<Vec<usize>>,
    /// Whether only the head of that step's script belongs to the set-up.
    pub(crate) is_split: bool,
    /// Whether the job has another step after it.
    pub(super) goes_on: bool,
    pub(super) end: Option<StepObstacle>,
    /// The known set-up action whose steps are running.
    setup_action: Option<Vec<usize>>,
    /// That action, until its inputs are evaluated.
    unchecked_action: Option<SetupAction>,
    pub(super) lock_files: Vec<LockFile>,
    /// Those that the commit is known to lack.
    pub(super) missing_lock_files: Vec<LockFile>,
    has_checkout: bool,
    has_order: bool,
}

impl SetupScope {
    /// Returns whether the step's condition may be evaluated. If not, the set-up is over.
    pub(crate) fn reaches(&mut self, path: &[usize], step: &StepSpec) -> bool {
        let is_beyond = |limit: &Vec<usize>| path > &limit[..] && !path.starts_with(limit);
        if self.end.is_some() || self.limit.as_ref().is_some_and(is_beyond) {
            return false;
        }
        self.setup_action.take_if(|action| !path.starts_with(action));
        self.goes_on |= self.setup_action.is_none();
        let checked = self.token.check_condition(step);
        self.passes(path, checked)
    }

    /// Returns whether a step whose condition holds may be evaluated.
    pub(crate) fn admits_step(&mut self, path: &[usize], step: &StepSpec) -> bool {
        if self.setup_action.is_none() {
            self.unchecked_action = SetupAction::find(&step.action);
            self.setup_action = self.unchecked_action.as_ref().map(|_| path.to_vec());
        }
        let checked =
            self.check_kind(step).and_then(|()| self.token.add_step(step, self.setup_action.is_some()));
        self.passes(path, checked)
    }

    /// Returns whether a composite action may run with these inputs.
    pub(crate) fn admits_inputs(&mut self, path: &[usize], inputs: &[(String, String)]) -> bool {
        let variables: Vec<_> =
            inputs.iter().map(|(name, value)| (input_variable(name), value.clone())).collect();
        let checked = self.check_action(&variables);
        self.passes(path, checked)
    }

    pub(crate) fn is_in_setup_action(&self) -> bool {
        self.setup_action.is_some()
    }

    /// Returns whether the step's work may run. Cuts a script to its head if only that may.
    pub(crate) fn admits_work(&mut self, path: &[usize], work: &mut StepWork) -> bool {
        let checked = self.check_work(path, work);
        self.has_order = true;
        self.passes(path, checked)
    }

    /// Ends the set-up before a step.
    pub(crate) fn refuse(&mut self, path: &[usize], obstacle: Obstacle) {
        self.goes_on = true;
        self.end.get_or_insert(StepObstacle { index: path[0], obstacle });
    }

    fn passes(&mut self, path: &[usize], checked: Result<(), Obstacle>) -> bool {
        checked.map_err(|obstacle| self.refuse(path, obstacle)).is_ok()
    }

    fn is_vouched_for(&self) -> bool {
        self.is_stated || self.setup_action.is_some()
    }

    fn check_action(&mut self, variables: &[(String, String)]) -> Result<(), Obstacle> {
        let action = self.unchecked_action.take().filter(|_| !self.is_stated);
        action.map_or(Ok(()), |action| action.check_fixed(variables))
    }

    fn add_lock_files(&mut self, script: &str) -> Result<(), Obstacle> {
        for (command, file) in lock_files(script) {
            if self.missing_lock_files.contains(&file) {
                return Err(Obstacle::Floating { command, advice: format!("commit {file}") });
            }
            self.lock_files.push(file);
        }
        Ok(())
    }

    fn check_kind(&self, step: &StepSpec) -> Result<(), Obstacle> {
        use BuiltinAction::{Cache, CacheRestore, Checkout};
        Err(match &step.action {
            _ if *step.background => Obstacle::Background,
            _ if matches!(step.late.as_deref(), Some(DeferredAction::InWorkspace { digest: None, .. })) => {
                Obstacle::DeferredAction
            }
            Action::Native { what: Checkout | Cache | CacheRestore, .. }
            | Action::Run { .. }
            | Action::Composite { .. } => {
                return Ok(());
            }
            Action::Native { .. } => Obstacle::Transfer,
            Action::Program(program) if matches!(program.runtime, Runtime::Container { .. }) => {
                Obstacle::OwnContainer
            }
            Action::Program(_) if self.is_vouched_for() => return Ok(()),
            Action::Program(program)
                if program.source.as_ref().is_some_and(|source| source.commit.is_empty()) =>
            {
                Obstacle::UnreadAction
            }
            Action::Program(_) => Obstacle::UnknownAction,
            Action::Docker { .. } => Obstacle::OwnContainer,
            Action::Wait { .. } => Obstacle::Wait,
        })
    }

    fn check_work(&mut self, path: &[usize], work: &mut StepWork) -> Result<(), Obstacle> {
        if let StepWork::Run { env, .. } = work {
            self.check_action(env)?;
        }

        let installs = match work {
            StepWork::Native { what: BuiltinAction::Checkout, with, .. } => {
                let chooses_commit = |(name, value): (&String, &String)| {
                    !value.is_empty()
                        && ["ref", "repository"].iter().any(|input| name.eq_ignore_ascii_case(input))
                };
                if std::mem::replace(&mut self.has_checkout, true) {
                    return Err(Obstacle::SecondCheckout);
                }
                if with.iter().any(chooses_commit) {
                    return Err(Obstacle::ChosenCommit);
                }
                false
            }
            StepWork::Native { .. } => false,
            _ if self.is_vouched_for() => true,
            StepWork::Run { argv, script, .. } if stops_at_failure(argv) => match setup_part(script) {
                ScriptPart::Whole { installs } => {
                    self.add_lock_files(script)?;
                    installs
                }
                // The node restores a snapshot's files in a step of its own, which must come before the script.
                ScriptPart::Head(split) if self.has_order => {
                    self.add_lock_files(&split.head)?;
                    self.refuse(path, first_obstacle(script));
                    *script = split.head;
                    self.last_install = Some(path.to_vec());
                    self.is_split = true;
                    return Ok(());
                }
                ScriptPart::Head(_) | ScriptPart::Nothing => return Err(first_obstacle(script)),
            },
            StepWork::Run { .. } | StepWork::Docker { .. } => return Err(Obstacle::Script),
        };
        if installs {
            self.last_install = Some(self.setup_action.clone().unwrap_or_else(|| path.to_vec()));
            self.goes_on = false;
        }
        Ok(())
    }
}

/// Returns whether this is the command line of `bash` or `sh` with `-e`. The default shell has none.
fn stops_at_failure(argv: &[String]) -> bool {
    let has_e = |word: &String| word.starts_with('-') && !word.starts_with("--") && word.contains('e');
    argv.split_first()
        .is_none_or(|(shell, options)| matches!(shell.as_str(), "bash" | "sh") && options.iter().any(has_e))
}
