//! Converts steps to `domain::StepSpec`.

use domain::{Action, ActionSource, DeferredAction, Program, Runtime, StepSpec};

use super::background;
use super::text::{checked_source_text, computed_entry, env, optional_source_text, variables};
use super::uses::{ActionInliner, compile_uses};
use crate::budget::{size_of_texts, size_of_variables};
use crate::diagnostic_list::Diagnostics;
use crate::model::{self, Step};
use crate::schema::first_line;

/// The shell and working directory from `defaults.run`. They apply to steps that do not set their own.
#[derive(Default, Clone)]
pub(super) struct Defaults {
    shell: String,
    working_directory: String,
}

impl Defaults {
    /// Returns these defaults, overridden by the values that are set in `found`.
    pub(super) fn with(mut self, found: &model::Defaults, diags: &mut Diagnostics) -> Self {
        if let Some(whole) = &found.whole {
            // Only a job's defaults can be computed, so the earlier ones are the workflow's plain text.
            self.shell = computed_entry(whole, "shell", &self.shell);
            self.working_directory = computed_entry(whole, "working-directory", &self.working_directory);
            return self;
        }
        if let Some(shell) = &found.shell {
            self.shell = checked_source_text(shell, "defaults.run.shell", diags);
        }
        if let Some(found) = &found.working_directory {
            self.working_directory = checked_source_text(found, "defaults.run.working-directory", diags);
        }
        self
    }
}

/// Compiles the steps of a job or a composite action. Stops early if a step limit is exceeded.
pub(super) fn compile_steps(
    steps: &[Step],
    defaults: &Defaults,
    inliner: &mut ActionInliner<'_>,
    diags: &mut Diagnostics,
) -> Vec<StepSpec> {
    let mut compiled = Vec::new();
    for group in steps {
        let (from, members) = match &group.action {
            model::Action::Parallel(members) => (compiled.len(), &members[..]),
            _ => (0, &[][..]),
        };
        for (one, is_member) in members.iter().map(|member| (member, true)).chain([(group, false)]) {
            if !inliner.count_step(one.at, diags) {
                return compiled;
            }
            let mut converted = compile_step(one, defaults, &compiled, from, inliner, diags);
            if !inliner.count_bytes(converted.as_ref().map_or(0, size_of_step), one.at, diags) {
                return compiled;
            }
            if let Some(converted) = converted.as_mut().filter(|_| is_member || one.background) {
                *converted.background = true;
                background::check_can_run(&converted.action, one.at, diags);
            }
            if converted.is_none() && !diags.has_errors() {
                diags.invalid(one.at, "This step cannot be run");
            }
            compiled.extend(converted);
        }
    }
    compiled
}

/// Estimates a step's memory use in bytes, excluding nested steps.
fn size_of_step(step: &StepSpec) -> usize {
    let StepSpec {
        id,
        name,
        at: _,
        action,
        env,
        condition,
        timeout_minutes,
        continue_on_error,
        background: _,
        late,
    } = step;
    let of_source = |source: &Option<ActionSource>| {
        size_of_texts(
            source.iter().flat_map(|source| [&source.repository, &source.git_ref, &source.clone_url]),
        )
    };
    let of_action = match action {
        Action::Run { script, shell, working_directory } => size_of_texts([script, shell, working_directory]),
        Action::Native { with, .. } => size_of_variables(with),
        Action::Wait { steps, .. } => size_of_val(&steps[..]),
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
    let of_late = late.as_deref().map_or(0, |late| match late {
        DeferredAction::InWorkspace { path, with, locked, .. } => {
            let locked = locked.iter().flat_map(|all| all.iter()).flat_map(|(name, commit)| [name, commit]);
            path.len() + size_of_variables(with) + size_of_texts(locked)
        }
        DeferredAction::Published { uses } => uses.len(),
    });
    size_of_texts([id, name, condition, timeout_minutes, continue_on_error])
        + of_late
        + size_of_variables(env)
        + of_action
}

/// Compiles one step. A `wait-all` or `parallel` step waits for the background steps in `earlier[from..]`.
fn compile_step(
    step: &Step,
    defaults: &Defaults,
    earlier: &[StepSpec],
    from: usize,
    inliner: &mut ActionInliner<'_>,
    diags: &mut Diagnostics,
) -> Option<StepSpec> {
    let mut late = None;
    let action = match &step.action {
        model::Action::Run { script, shell, working_directory } => Action::Run {
            script: checked_source_text(script, "run", diags),
            shell: shell
                .as_ref()
                .map(|shell| checked_source_text(shell, "shell", diags))
                .unwrap_or_else(|| defaults.shell.clone()),
            working_directory: match working_directory {
                Some(found) => checked_source_text(found, "working-directory", diags),
                None => defaults.working_directory.clone(),
            },
        },
        model::Action::Uses { action, with } => {
            let found = compile_uses(action, with.as_ref(), inliner, diags)?;
            late = found.1.map(Box::new);
            found.0
        }
        model::Action::Wait(ids) => background::wait(ids, false, earlier, diags),
        model::Action::Cancel(id) => background::wait(std::slice::from_ref(id), true, earlier, diags),
        model::Action::WaitAll | model::Action::Parallel(_) => background::wait_for_rest(earlier, from),
    };
    let condition = match step.condition.as_ref().filter(|condition| condition.written != "success()") {
        _ if matches!(action, Action::Wait { .. }) => "always()",
        // Store the normalized condition, which already has the implicit `success() &&` prefix.
        Some(condition) => condition.expression.text(),
        None => "",
    };
    let is_generated = step.id.starts_with("__");
    Some(StepSpec {
        id: if is_generated { String::new() } else { step.id.clone() },
        name: match &step.name {
            Some(name) => checked_source_text(name, "name", diags),
            None => default_title(&step.action),
        },
        at: (step.at.line as u32, step.at.column as u32),
        action,
        env: env(step.env.as_ref(), "env", diags),
        condition: condition.to_owned(),
        timeout_minutes: optional_source_text(step.timeout_minutes.as_ref()),
        continue_on_error: optional_source_text(step.continue_on_error.as_ref()),
        background: false.into(),
        late: late.into(),
    })
}

/// Returns the default name of a `run` step. Expressions in the name are evaluated when the step is reached.
#[must_use]
pub fn default_script_title(script: &str) -> String {
    format!("Run {}", first_line(script, 100))
}

/// Returns the name that GitHub gives an unnamed step.
fn default_title(action: &model::Action) -> String {
    match action {
        model::Action::Run { script, .. } => default_script_title(&super::source_text(script)),
        model::Action::Uses { action, .. } => {
            format!("Run {}", action.value.chars().take(100).collect::<String>())
        }
        model::Action::Wait(_) | model::Action::Parallel(_) => "Wait".to_owned(),
        model::Action::WaitAll => "Wait for all".to_owned(),
        model::Action::Cancel(_) => "Cancel".to_owned(),
    }
}

pub(super) fn inputs(with: Option<&crate::template::Template>) -> domain::Variables {
    variables(with)
}
