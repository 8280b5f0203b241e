//! Converts steps to `domain::StepSpec`.

use domain::{Action, ActionSource, Program, Runtime, StepSpec};

use super::text::{checked, env, maybe, variables};
use super::uses::{Unfolding, uses};
use crate::budget::{size_of_texts, size_of_variables};
use crate::complaints::Complaints;
use crate::model::{self, Step};
use crate::schema::first_line;

/// `defaults.run`, for steps that do not set these.
#[derive(Default, Clone)]
pub(super) struct Defaults {
    shell: String,
    working_directory: String,
}

impl Defaults {
    /// Overrides these with what the file says.
    pub(super) fn with(mut self, found: &model::Defaults, c: &mut Complaints) -> Self {
        if let Some(shell) = &found.shell {
            self.shell = checked(shell, "defaults.run.shell", c);
        }
        if let Some(found) = &found.working_directory {
            self.working_directory = checked(found, "defaults.run.working-directory", c);
        }
        self
    }
}

/// Converts the steps of a job or of an action.
pub(super) fn steps(
    steps: &[Step],
    defaults: &Defaults,
    unfolding: &mut Unfolding<'_>,
    c: &mut Complaints,
) -> Vec<StepSpec> {
    let mut made = Vec::new();
    for one in steps {
        if !unfolding.take(one.at, c) {
            break;
        }
        let converted = step(one, defaults, unfolding, c);
        if !unfolding.take_bytes(converted.as_ref().map_or(0, size_of_step), one.at, c) {
            break;
        }
        made.extend(converted);
    }
    made
}

/// About the bytes that a step takes, without the steps inside it.
fn size_of_step(step: &StepSpec) -> usize {
    let StepSpec { id, name, at: _, action, env, condition, timeout_minutes, continue_on_error } = step;
    let of_source = |source: &Option<ActionSource>| {
        size_of_texts(
            source.iter().flat_map(|source| [&source.repository, &source.git_ref, &source.clone_url]),
        )
    };
    let of_action = match action {
        Action::Run { script, shell, working_directory } => size_of_texts([script, shell, working_directory]),
        Action::Native { with, .. } => size_of_variables(with),
        Action::Docker { image, with } => image.len() + size_of_variables(with),
        Action::Composite { path, inputs, outputs, source, .. } => {
            path.len() + size_of_variables(inputs) + size_of_variables(outputs) + of_source(source)
        }
        Action::Program(program) => {
            let Program { source, path, inputs, runtime, pre, main, post } = &**program;
            let of_runtime = match runtime {
                Runtime::Node { .. } => 0,
                Runtime::Container { image, args, env } => {
                    size_of_texts(args.iter().flatten().chain([image])) + size_of_variables(env)
                }
            };
            let texts = [path, main, &pre.program, &pre.condition, &post.program, &post.condition];
            size_of_texts(texts) + size_of_variables(inputs) + of_source(source) + of_runtime
        }
    };
    size_of_texts([id, name, condition, timeout_minutes, continue_on_error])
        + size_of_variables(env)
        + of_action
}

fn step(
    step: &Step,
    defaults: &Defaults,
    unfolding: &mut Unfolding<'_>,
    c: &mut Complaints,
) -> Option<StepSpec> {
    if step.background {
        c.unsupported(step.at, "background steps are not supported");
    }
    let action = match &step.action {
        model::Action::Run { script, shell, working_directory } => Action::Run {
            script: checked(script, "run", c),
            shell: shell
                .as_ref()
                .map(|shell| checked(shell, "shell", c))
                .unwrap_or_else(|| defaults.shell.clone()),
            working_directory: match working_directory {
                Some(found) => checked(found, "working-directory", c),
                None => defaults.working_directory.clone(),
            },
        },
        model::Action::Uses { action, with } => uses(action, with.as_ref(), unfolding, c)?,
        _ => {
            c.unsupported(step.at, "wait, wait-all, cancel and parallel steps are not supported");
            return None;
        }
    };
    let condition = step.condition.as_ref().filter(|condition| condition.written != "success()");
    let made_up = step.id.starts_with("__");
    Some(StepSpec {
        id: if made_up { String::new() } else { step.id.clone() },
        name: match &step.name {
            Some(name) => checked(name, "name", c),
            None => title(&step.action),
        },
        at: (step.at.line as u32, step.at.column as u32),
        action,
        env: env(step.env.as_ref(), "env", c),
        // As it is evaluated: `success() &&` is already added where GitHub adds it.
        condition: condition.map(|condition| condition.expression.text().to_owned()).unwrap_or_default(),
        timeout_minutes: maybe(step.timeout_minutes.as_ref()),
        continue_on_error: maybe(step.continue_on_error.as_ref()),
    })
}

/// The name of a step that has only this script. Its expressions are evaluated when the step is reached.
#[must_use]
pub fn title_of(script: &str) -> String {
    format!("Run {}", first_line(script, 100))
}

/// The name that GitHub gives a step without one.
fn title(action: &model::Action) -> String {
    match action {
        model::Action::Run { script, .. } => title_of(&super::text_of(script)),
        model::Action::Uses { action, .. } => {
            format!("Run {}", action.value.chars().take(100).collect::<String>())
        }
        _ => String::new(),
    }
}

pub(super) fn inputs(with: Option<&crate::template::Template>) -> domain::Variables {
    variables(with)
}
