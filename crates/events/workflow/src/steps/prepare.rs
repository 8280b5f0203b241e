//! Evaluates the current step, and creates its order.

use std::collections::BTreeMap;

use domain::{Action, BuiltinAction, DeferredAction, Outcome, StepSpec, Variables};

use super::contexts::action_contexts;
use super::error::{FieldError, StepError};
use super::evaluate::{Evaluator, to_object};
use super::frame::{self, StepFrame};
use super::order::{ActionRequest, Args, Image, Mode, NextAction, StepWork};
use super::programs::{ActionInvocation, Stage, input, without_overridden};
use super::resolve_action::ActionResolution;
use super::{StepSequencer, shell};
use crate::expression::Environment;
use crate::setup::Obstacle;
use crate::{contexts, graph};

/// Maximum nesting depth of composite actions, as on GitHub.
const MAX_NESTING: usize = 10;
/// A longer script is logged truncated and with its expressions unevaluated.
const MAX_LOGGED_SCRIPT_BYTES: usize = 16 * 1024;

impl StepSequencer {
    /// Evaluates the current step and returns what to do for it. Returns None if there is nothing to run: the
    /// step was skipped, has already finished, or is a composite action whose steps come next.
    pub(super) fn prepare(
        &mut self,
        step: &StepSpec,
        files: &dyn Environment,
    ) -> Result<Option<NextAction>, StepError> {
        let place = Evaluator::place(&self.input.path, step);
        let around = self.inherited_env();
        let mut e = self.evaluator(&around, files, place);
        let own = e.variables("env", &step.env)?;
        let env = [around, own.clone()].concat();
        e.contexts = self.contexts(&env);
        if self.levels.len() == 1 && step.name.contains("${{") && !default_name_mentions_secrets(step) {
            // If a name cannot be evaluated or would show a secret, keep it as written.
            let name = e.text("name", &step.name).ok().filter(|name| !self.contains_secret(name));
            if let Some(name) = name {
                self.name_step(self.top_level_index(), name);
            }
        }
        let status = self.levels[self.levels.len() - 1].status(self.stopped.is_some());
        if !e.condition(&step.condition, status)? {
            self.finish(Outcome::Skipped.into(), false, &[], String::new());
            return Ok(None);
        }
        if !self.setup_allows(|scope, path| scope.admits_step(path, step)) {
            return Ok(None);
        }
        let may_fail = e.boolean("continue-on-error", &step.continue_on_error)?;
        self.start(step, e, status, env, own, may_fail).or_else(|error| {
            self.fail_step(&error, may_fail);
            Ok(None)
        })
    }

    /// Continues [`Self::prepare`] after the condition has passed. Errors from here on are subject to
    /// `continue-on-error`. `own` is the part of `env` that the step itself sets.
    fn start(
        &mut self,
        step: &StepSpec,
        mut e: Evaluator<'_>,
        status: graph::StepStatus,
        env: Variables,
        own: Variables,
        may_fail: bool,
    ) -> Result<Option<NextAction>, StepError> {
        let own_limit = e.minutes("timeout-minutes", &step.timeout_minutes)?;
        let late = match self.resolve_action(step, &e)? {
            ActionResolution::Unknown(ActionRequest { late: DeferredAction::Published { .. }, .. })
            | ActionResolution::Known(Some(_))
                if self.end_setup(Obstacle::DeferredAction) =>
            {
                return Ok(None);
            }
            ActionResolution::Unknown(question) => return Ok(Some(NextAction::Read(question))),
            ActionResolution::Known(late) => late,
        };
        let outlasts_cancel =
            e.condition(&step.condition, graph::StepStatus { cancelled: true, ..status }) == Ok(true);
        let mut used = None;
        let mut shown = None;
        let action = late.as_ref().unwrap_or(&step.action);
        let mut what = match action {
            Action::Wait { steps, cancel } => return Ok(self.wait(steps, *cancel, may_fail)),
            Action::Composite { path, inputs, steps, outputs, source } => {
                e.contexts = action_contexts(&e.contexts, source.as_ref());
                let inputs = e.variables("with", &without_overridden(inputs))?;
                if !self.setup_allows(|scope, path| scope.admits_inputs(path, &inputs)) {
                    return Ok(None);
                }
                if self.levels.len() > MAX_NESTING {
                    return Err(StepError::NestedTooDeep { path: path.clone(), limit: MAX_NESTING });
                }
                let action = frame::CompositeAction {
                    path: self.action_directory(source.as_ref(), path),
                    source: (**source).clone(),
                    inputs: to_object(&inputs),
                    outputs: outputs.clone(),
                    env: [self.enclosing_actions_env(), own].concat(),
                    limit_ms: own_limit,
                    ends_at: None,
                    may_fail,
                    runs_after_cancel: outlasts_cancel,
                };
                self.report_started(self.top_level_index());
                self.levels.push(StepFrame::new(steps, Some(action)));
                return Ok(None);
            }
            Action::Run { script, shell, working_directory } => {
                let argv = self.argv(&e.text("shell", shell)?)?;
                let text = e.text("run", script)?;
                // Never truncate an evaluated script: a secret that is cut in half would no longer be masked.
                shown = (self.input.spec.expressions && is_logged_evaluated(script)).then(|| {
                    match text.len() > MAX_LOGGED_SCRIPT_BYTES {
                        true => script.chars().take(MAX_LOGGED_SCRIPT_BYTES).collect(),
                        false => text.clone(),
                    }
                });
                StepWork::Run {
                    script: shell::wrap_script(&argv, text, self.input.system),
                    argv,
                    cwd: e.text("working-directory", working_directory)?,
                    env: self.with_runner_env(env, &self.current_step_name()),
                    path: self.paths.clone(),
                }
            }
            Action::Native { what, with, version } => {
                let with = evaluate_built_in_inputs(*what, with, &e)?;
                let env = self.with_runner_env(env, &self.current_step_name());
                StepWork::Native { what: *what, version: **version, with, env, post: None }
            }
            Action::Docker { image, with } => {
                let with: BTreeMap<_, _> = e.variables("with", with)?.into_iter().collect();
                StepWork::Docker {
                    image: Image::Name(e.text("uses", image)?),
                    entrypoint: input(&with, "entrypoint"),
                    args: Args::Text(input(&with, "args")),
                    with,
                    env: self.with_runner_env(env, &self.current_step_name()),
                    path: self.paths.clone(),
                }
            }
            Action::Program(program) => {
                let invocation = ActionInvocation {
                    path: self.path(),
                    program: (**program).clone(),
                    own_env: step.env.clone(),
                    env_around: self.enclosing_actions_env(),
                    step_name: self.current_step_name(),
                    contexts: e.contexts.clone(),
                    may_fail,
                    limit_ms: own_limit,
                };
                let what = self.stage_work(&invocation, Stage::Main, e.files)?;
                used = Some(invocation);
                what
            }
        };
        if !self.setup_allows(|scope, path| scope.admits_work(path, &mut what)) {
            return Ok(None);
        }
        let detaches = *step.background && matches!(what, StepWork::Run { .. });
        let last = self.levels.len() == 1
            && self.post_hooks.is_empty()
            && self.levels[0].at + 1 == self.levels[0].steps.len()
            && self.levels[0].steps.iter().all(|step| !*step.background)
            && matches!(action, Action::Run { .. });
        let (timeout_ms, limited_by) = self.effective_timeout(own_limit);
        let mut next = self.issue_order(self.top_level_index(), timeout_ms, Stage::Main, used, what);
        if let (Some(open), NextAction::Order(order)) = (&mut self.active, &mut next) {
            open.limited_by = limited_by;
            open.may_fail = may_fail;
            open.logged_script = shown;
            for order in [&mut open.order, order] {
                order.last = last;
                order.outlasts_cancel = outlasts_cancel;
                order.mode = if detaches { Mode::Detach } else { Mode::Foreground };
            }
        }
        Ok(Some(next))
    }

    fn argv(&self, shell: &str) -> Result<Vec<String>, StepError> {
        // With `container:`, the default shell is sh, even if the image has bash.
        let shell = if shell.trim().is_empty() && self.has_own_container() { "sh" } else { shell };
        shell::argv(shell, self.input.system)
    }
}

/// Evaluates the inputs of a built-in action.
pub(super) fn evaluate_built_in_inputs(
    what: BuiltinAction,
    with: &Variables,
    e: &Evaluator<'_>,
) -> Result<BTreeMap<String, String>, FieldError> {
    let mut with: BTreeMap<_, _> = e.variables("with", with)?.into_iter().collect();
    if what == BuiltinAction::Checkout && input(&with, "token").is_empty() {
        // GitHub's checkout action defaults to `github.token`.
        let token = e.contexts.get("github").map(|github| contexts::text_at(github, &["token"]));
        with.extend(token.filter(|token| !token.is_empty()).map(|token| ("token".to_owned(), token)));
    }
    Ok(with)
}

/// Returns true if the log shows this script with its expressions evaluated.
#[must_use]
pub fn is_logged_evaluated(script: &str) -> bool {
    script.contains("${{") && !mentions_secrets(script)
}

fn default_name_mentions_secrets(step: &StepSpec) -> bool {
    matches!(&step.action, Action::Run { script, .. } if step.name == crate::default_script_title(script))
        && mentions_secrets(&step.name)
}

/// Returns true if the script mentions `secrets` or `add-mask`. Its evaluated text might then contain part of
/// a secret, or a value that is not masked yet.
fn mentions_secrets(script: &str) -> bool {
    let script = script.to_ascii_lowercase();
    script.contains("add-mask") || script.contains("secrets")
}
