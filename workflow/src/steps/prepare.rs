//! Evaluates the current step, and creates its order.

use std::collections::BTreeMap;

use domain::{Action, Native, Outcome, StepSpec, Variables};

use super::contexts::of_action;
use super::end::Note;
use super::evaluate::{Evaluator, to_object};
use super::late::Resolved;
use super::level::{self, Level};
use super::order::{Args, Image, Mode, Next, What};
use super::programs::{Stage, UsedProgram, input, last_of_each};
use super::{Course, shell};
use crate::expression::Environment;
use crate::{contexts, graph};

/// The same as GitHub's.
const MAX_NESTING: usize = 10;
/// A longer script is shown as it is written, and cut.
const MAX_SHOWN: usize = 16 * 1024;

impl Course {
    /// None if the step is skipped or is a composite action, whose steps come next.
    pub(super) fn prepare(
        &mut self,
        step: &StepSpec,
        files: &dyn Environment,
    ) -> Result<Option<Next>, String> {
        let place = Evaluator::place(&self.given.path, step);
        let around = self.env_around();
        let mut e = self.evaluator(&around, files, place);
        let own = e.variables("env", &step.env)?;
        let env = [around, own.clone()].concat();
        e.contexts = self.contexts(&env);
        if self.levels.len() == 1 && step.name.contains("${{") && !is_named_after_secrets(step) {
            // If a name cannot be evaluated or would show a secret, keep it as written.
            let name = e.text("name", &step.name).ok().filter(|name| !self.holds_secret(name));
            self.notes.extend(name.map(|name| Note::Named { step: self.index(), name }));
        }
        let status = self.levels[self.levels.len() - 1].status(self.stopped.is_some());
        if !e.condition(&step.condition, status)? {
            self.finish((None, None, Outcome::Skipped), false, &[], String::new());
            return Ok(None);
        }
        let may_fail = e.boolean("continue-on-error", &step.continue_on_error)?;
        self.start(step, (e, status), (env, own), may_fail).or_else(|why| {
            self.fail_step(why, may_fail);
            Ok(None)
        })
    }

    /// The rest of [`Self::prepare`], whose errors `continue-on-error` covers. `own` is the step's own part of `env`.
    fn start(
        &mut self,
        step: &StepSpec,
        (mut e, status): (Evaluator<'_>, graph::Steps),
        (env, own): (Variables, Variables),
        may_fail: bool,
    ) -> Result<Option<Next>, String> {
        let own_limit = e.minutes("timeout-minutes", &step.timeout_minutes)?;
        let late = match self.resolve(step, &e)? {
            Resolved::Unknown(question) => return Ok(Some(Next::Read(question))),
            Resolved::Known(late) => late,
        };
        let (mut used, mut shown) = (None, None);
        let action = late.as_ref().unwrap_or(&step.action);
        let what = match action {
            Action::Wait { steps, cancel } => return Ok(self.wait(steps, *cancel, may_fail)),
            Action::Composite { path, inputs, steps, outputs, source } => {
                let lasting =
                    e.condition(&step.condition, graph::Steps { cancelled: true, ..status }) == Ok(true);
                e.contexts = of_action(&e.contexts, source.as_ref());
                let inputs = e.variables("with", &last_of_each(inputs))?;
                if self.levels.len() > MAX_NESTING {
                    return Err(format!("{path}: actions are nested more than {MAX_NESTING} levels deep"));
                }
                let action = level::Action {
                    path: self.directory(source.as_ref(), path),
                    source: (**source).clone(),
                    inputs: to_object(&inputs),
                    outputs: outputs.clone(),
                    env: [self.env_of_actions(), own].concat(),
                    limit_ms: own_limit,
                    ends_at: None,
                    may_fail,
                    lasting,
                };
                self.begin(self.index());
                self.levels.push(Level::new(steps, Some(action)));
                return Ok(None);
            }
            Action::Run { script, shell, working_directory } => {
                let argv = self.argv(&e.text("shell", shell)?)?;
                let text = e.text("run", script)?;
                // A script that is cut could show the beginning of a secret.
                shown = (self.given.spec.expressions && shows_values(script)).then(|| {
                    match text.len() > MAX_SHOWN {
                        true => script.chars().take(MAX_SHOWN).collect(),
                        false => text.clone(),
                    }
                });
                What::Run {
                    script: shell::framed(&argv, text),
                    argv,
                    cwd: e.text("working-directory", working_directory)?,
                    env: self.with_facts(env, &self.called()),
                    path: self.paths.clone(),
                }
            }
            Action::Native { what, with, version } => {
                let (with, env) = (inputs_of(*what, with, &e)?, self.with_facts(env, &self.called()));
                What::Native { what: *what, version: **version, with, env, post: None }
            }
            Action::Docker { image, with } => {
                let with: BTreeMap<_, _> = e.variables("with", with)?.into_iter().collect();
                What::Docker {
                    image: Image::Name(e.text("uses", image)?),
                    entrypoint: input(&with, "entrypoint"),
                    args: Args::Text(input(&with, "args")),
                    with,
                    env: self.with_facts(env, &self.called()),
                    path: self.paths.clone(),
                }
            }
            Action::Program(program) => {
                let of = UsedProgram {
                    path: self.path(),
                    program: (**program).clone(),
                    own_env: step.env.clone(),
                    env_around: self.env_of_actions(),
                    called: self.called(),
                    contexts: e.contexts.clone(),
                    may_fail,
                    limit_ms: own_limit,
                };
                let what = self.program(&of, Stage::Main, e.files)?;
                used = Some(of);
                what
            }
        };
        let detaches = *step.background && matches!(what, What::Run { .. });
        let last = self.levels.len() == 1
            && self.later.is_empty()
            && self.levels[0].at + 1 == self.levels[0].steps.len()
            && self.levels[0].steps.iter().all(|step| !*step.background)
            && matches!(action, Action::Run { .. });
        let (timeout_ms, limited_by) = self.limit(own_limit);
        let mut next = self.order(self.index(), timeout_ms, (Stage::Main, used), what);
        if let (Some(open), Next::Order(order)) = (&mut self.open, &mut next) {
            (open.limited_by, open.may_fail, open.shown) = (limited_by, may_fail, shown);
            for order in [&mut open.order, order] {
                (order.last, order.mode) = (last, if detaches { Mode::Detach } else { Mode::Foreground });
            }
        }
        Ok(Some(next))
    }

    fn argv(&self, shell: &str) -> Result<Vec<String>, String> {
        // With `container:`, the default shell is sh, even if the image has bash.
        let image = self.before().text("container", &self.given.spec.container.image);
        let is_own = self.given.spec.expressions && image.is_ok_and(|image| !image.is_empty());
        shell::argv(if is_own && shell.trim().is_empty() { "sh" } else { shell })
    }
}

/// Evaluates the inputs of a built-in action.
pub(super) fn inputs_of(
    what: Native,
    with: &Variables,
    e: &Evaluator<'_>,
) -> Result<BTreeMap<String, String>, String> {
    let mut with: BTreeMap<_, _> = e.variables("with", with)?.into_iter().collect();
    if what == Native::Checkout && input(&with, "token").is_empty() {
        // The default in GitHub's own action.
        let token = e.contexts.get("github").map(|github| contexts::of(github, &["token"]));
        with.extend(token.filter(|token| !token.is_empty()).map(|token| ("token".to_owned(), token)));
    }
    Ok(with)
}

/// Whether the log shows this script with the values of its expressions.
#[must_use]
pub fn shows_values(script: &str) -> bool {
    script.contains("${{") && !is_about_secrets(script)
}

fn is_named_after_secrets(step: &StepSpec) -> bool {
    matches!(&step.action, Action::Run { script, .. } if step.name == crate::title_of(script))
        && is_about_secrets(&step.name)
}

/// Whether a script may have a value that is not masked yet, or that is a part of a secret.
fn is_about_secrets(script: &str) -> bool {
    let script = script.to_ascii_lowercase();
    script.contains("add-mask") || script.contains("secrets")
}
