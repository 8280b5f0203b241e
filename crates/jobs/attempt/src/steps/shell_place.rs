//! Decides which step's directory and variables a shell gets. Pure.

use common::system::System;
use domain::{Outcome, ShellProgram};
use job_protocol::wire::{self, command_file_variables};
use workflow::steps::{StepOrder, StepWork};

/// Remembers the orders that a shell may stand in for.
#[derive(Default)]
pub struct ShellPlaces {
    latest: Option<StepOrder>,
    /// The last order that was given while the job was succeeding. In a failed job, that is the failed one.
    decisive: Option<StepOrder>,
    has_decisive_failed: bool,
    /// What steps have added to `PATH`. Orders for built-in actions do not say.
    path: Vec<String>,
}

impl ShellPlaces {
    pub fn order_given(&mut self, order: &StepOrder, is_succeeding: bool) {
        if let StepWork::Run { path, .. } | StepWork::Docker { path, .. } = &order.what {
            self.path.clone_from(path);
        }
        // A composite action fails only at its end, and may run more of its steps until then.
        let follows_failure = self.has_decisive_failed
            && self.decisive.as_ref().is_some_and(|failed| failed.step == order.step);
        if is_succeeding && !follows_failure {
            self.decisive = Some(order.clone());
            self.has_decisive_failed = false;
            self.latest = None;
        } else {
            self.latest = Some(order.clone());
        }
    }

    pub fn order_ended(&mut self, outcome: Outcome) {
        self.has_decisive_failed |= self.latest.is_none() && outcome.is_failure();
    }

    /// Returns the step that is running, or the one that failed if the job `has_ended`, and how to run the program
    /// there.
    pub fn place(&self, program: &ShellProgram, has_ended: bool, system: System) -> (u16, wire::Run) {
        let order = self.latest.as_ref().filter(|_| !has_ended).or(self.decisive.as_ref());
        let mut run = wire::Run { argv: program.command.clone(), ..wire::Run::default() };
        (run.cwd, run.env, run.path) = match order.map(|order| order.what.clone()) {
            Some(StepWork::Run { cwd, env, path, .. }) => (cwd, env, path),
            Some(StepWork::Docker { env, path, .. }) => (String::new(), env, path),
            Some(StepWork::Native { env, .. }) => (String::new(), env, self.path.clone()),
            None => Default::default(),
        };
        // A step's commands can be repeated, but set nothing for later steps.
        let nowhere = if system == System::Windows { "NUL" } else { "/dev/null" };
        run.env.extend(
            command_file_variables(&run.env).into_iter().map(|(variable, _)| (variable, nowhere.to_owned())),
        );
        let kind = program.terminal.iter().map(|terminal| &terminal.kind).filter(|kind| !kind.is_empty());
        run.env.extend(kind.map(|kind| ("TERM".to_owned(), kind.clone())));
        (order.map_or(0, |order| order.step), run)
    }
}
