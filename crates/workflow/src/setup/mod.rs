//! Finds a job's set-up: the leading steps that only install what the job needs (docs/reference/setup-reuse.md).

mod error;
mod scripts;

pub use error::{NoSetup, Obstacle, StepObstacle};
pub(crate) use scripts::without_expressions;

use domain::{Action, BuiltinAction, JobSpec, Runtime, StepSpec, Variables};

/// Actions that do nothing but install tools and packages.
const SETUP_ACTIONS: [&str; 15] = [
    "actions/setup-dotnet",
    "actions/setup-go",
    "actions/setup-java",
    "actions/setup-node",
    "actions/setup-python",
    "astral-sh/setup-uv",
    "denoland/setup-deno",
    "dtolnay/rust-toolchain",
    "erlef/setup-beam",
    "haskell-actions/setup",
    "hashicorp/setup-terraform",
    "oven-sh/setup-bun",
    "pnpm/action-setup",
    "ruby/setup-ruby",
    "swatinem/rust-cache",
];

/// The variables that name a run, without their prefix `GITHUB_` or `CI_`.
const RUN_VARIABLES: [&str; 17] = [
    "ACTOR",
    "ACTOR_ID",
    "BASE_REF",
    "EVENT_NAME",
    "EVENT_PATH",
    "HEAD_REF",
    "REF",
    "REF_NAME",
    "REF_PROTECTED",
    "REF_TYPE",
    "RUN_ATTEMPT",
    "RUN_ID",
    "RUN_NUMBER",
    "SHA",
    "TRIGGERING_ACTOR",
    "WORKFLOW_REF",
    "WORKFLOW_SHA",
];

/// Values that differ with every push. A snapshot that depends on one would never be used.
const RUN_VALUES: [&str; 9] = [
    "github.sha",
    "github.workflow_sha",
    "github.run_id",
    "github.run_number",
    "github.run_attempt",
    "github.event_path",
    "github.event.after",
    "github.event.head_commit",
    "github.event.pull_request.head.sha",
];

/// Returns whether a variable names the run or its node. Snapshots are built without these.
#[must_use]
pub fn names_run(variable: &str) -> bool {
    let name = variable.strip_prefix("GITHUB_").or_else(|| variable.strip_prefix("CI_"));
    name.is_some_and(|name| RUN_VARIABLES.contains(&name))
        || matches!(variable, "RUNNER_NAME" | "RUNNER_DEBUG")
}

/// Returns the number of steps in the job's set-up.
///
/// # Errors
/// Says why the job has no set-up that can be reused.
pub fn count_steps(spec: &JobSpec) -> Result<usize, NoSetup> {
    let (count, end) = match *spec.setup_steps {
        Some(0) => return Err(NoSetup::TurnedOff),
        Some(stated) => (usize::from(stated), None),
        None => detect(&spec.steps),
    };
    let steps = spec.steps.get(..count).filter(|_| count < spec.steps.len());
    let steps = steps.ok_or(NoSetup::OnlySetup)?;
    if steps.iter().all(|step| matches!(step.action, Action::Native { .. })) {
        return Err(NoSetup::InstallsNothing { end });
    }
    for (index, step) in steps.iter().enumerate() {
        let found =
            obstacle(step, &steps[..index]).or_else(|| mentions_secret(step).then_some(Obstacle::Secret));
        if let Some(obstacle) = found {
            return Err(NoSetup::Step(StepObstacle { index, obstacle }));
        }
    }
    if let Some(index) = spec.steps.iter().position(has_pre_hook) {
        return Err(NoSetup::Step(StepObstacle { index, obstacle: Obstacle::PreHook }));
    }
    check_job(spec).map(|()| count)
}

/// Returns the number of leading set-up steps, and why the next step is not one.
fn detect(steps: &[StepSpec]) -> (usize, Option<StepObstacle>) {
    for (index, step) in steps.iter().enumerate() {
        let found =
            if is_listed(&step.action) { obstacle(step, &steps[..index]) } else { Some(Obstacle::NotKnown) };
        if let Some(obstacle) = found {
            return (index, Some(StepObstacle { index, obstacle }));
        }
    }
    (steps.len(), None)
}

fn is_listed(action: &Action) -> bool {
    let source = match action {
        Action::Native { what, .. } => {
            return matches!(
                what,
                BuiltinAction::Checkout | BuiltinAction::Cache | BuiltinAction::CacheRestore
            );
        }
        Action::Run { script, shell, .. } => {
            return matches!(shell.trim(), "" | "bash" | "sh") && scripts::only_installs(script);
        }
        Action::Program(program) if program.path.is_empty() => program.source.as_ref(),
        Action::Composite { source, path, .. } if path.is_empty() => source.as_ref(),
        _ => None,
    };
    source.is_some_and(|source| {
        let name = source.repository.to_ascii_lowercase();
        SETUP_ACTIONS.contains(&name.strip_prefix("https://github.com/").unwrap_or(&name))
    })
}

/// Returns why a snapshot cannot replace the step.
fn obstacle(step: &StepSpec, earlier: &[StepSpec]) -> Option<Obstacle> {
    let is_checkout =
        |step: &StepSpec| matches!(step.action, Action::Native { what: BuiltinAction::Checkout, .. });
    let why = match &step.action {
        _ if *step.background => Obstacle::Background,
        _ if step.late.is_some() => Obstacle::DeferredAction,
        Action::Native { with, .. } if is_checkout(step) => {
            let chooses_commit = |(name, _): &(String, String)| {
                ["", "ref", "repository"].iter().any(|input| name.eq_ignore_ascii_case(input))
            };
            match (earlier.iter().any(is_checkout), with.iter().any(chooses_commit)) {
                (true, _) => Obstacle::SecondCheckout,
                (false, true) => Obstacle::ChosenCommit,
                (false, false) => return run_dependency(step),
            }
        }
        Action::Native { .. } if !is_listed(&step.action) => Obstacle::Transfer,
        Action::Program(program) if matches!(program.runtime, Runtime::Container { .. }) => {
            Obstacle::OwnContainer
        }
        Action::Docker { .. } => Obstacle::OwnContainer,
        Action::Wait { .. } => Obstacle::Wait,
        Action::Composite { steps, .. } if steps.iter().any(is_checkout) => Obstacle::InnerCheckout,
        Action::Composite { steps, .. } => {
            return steps.iter().find_map(|inner| obstacle(inner, &[])).or_else(|| run_dependency(step));
        }
        Action::Native { .. } | Action::Program(_) | Action::Run { .. } => return run_dependency(step),
    };
    Some(why)
}

fn run_dependency(step: &StepSpec) -> Option<Obstacle> {
    let texts = own_texts(step).chain(inputs(step).iter().map(|(_, value)| value.as_str()));
    let condition = format!("${{{{ {} }}}}", step.condition);
    let found = texts.chain([condition.as_str()]).find_map(run_value_in);
    found.map(|name| Obstacle::RunValue { name })
}

fn run_value_in(text: &str) -> Option<String> {
    let value = expressions(text).find_map(|text| RUN_VALUES.into_iter().find(|value| text.contains(value)));
    let mut words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    value.or_else(|| words.find(|word| names_run(word))).map(str::to_owned)
}

/// The token does not count among an action's inputs: most set-up actions take it by default, against rate limits.
fn mentions_secret(step: &StepSpec) -> bool {
    own_texts(step).any(has_secret_or_token)
        || has_secret_or_token(&format!("${{{{ {} }}}}", step.condition))
        || inputs(step).iter().any(|(_, value)| expressions(value).any(|text| has_word(&text, "secrets")))
        || matches!(&step.action, Action::Composite { steps, inputs, .. } if uses_token(steps, inputs))
}

/// Returns whether the steps of a composite action name the token, also through one of the action's inputs.
fn uses_token(steps: &[StepSpec], inputs: &Variables) -> bool {
    let with_token = inputs.iter().filter(|(_, value)| has_secret_or_token(value));
    let names = Vec::from_iter(with_token.map(|(name, _)| format!("inputs.{}", name.to_ascii_lowercase())));
    let names_one = |text: &str| expressions(text).any(|text| names.iter().any(|name| text.contains(name)));
    steps.iter().any(|step| {
        mentions_secret(step)
            || own_texts(step).any(names_one)
            || names_one(&format!("${{{{ {} }}}}", step.condition))
    })
}

fn has_secret_or_token(text: &str) -> bool {
    expressions(text).any(|text| has_word(&text, "secrets") || text.contains("github.token"))
}

fn has_word(text: &str, word: &str) -> bool {
    text.split(|c: char| !c.is_ascii_alphanumeric() && !"_-".contains(c)).any(|found| found == word)
}

/// Checks what all steps of the job share.
fn check_job(spec: &JobSpec) -> Result<(), NoSetup> {
    let container = &spec.container;
    for (name, value) in spec.env.iter().chain(&container.env) {
        if has_secret_or_token(value) {
            return Err(NoSetup::Variable { name: name.clone(), obstacle: Obstacle::Secret });
        }
        if let Some(used) = run_value_in(value) {
            return Err(NoSetup::Variable {
                name: name.clone(),
                obstacle: Obstacle::RunValue { name: used },
            });
        }
    }
    let computed = spec.computed_container.as_ref().map(|computed| computed.texts()).unwrap_or_default();
    if let Some(used) = computed.iter().find_map(|text| run_value_in(text)) {
        return Err(NoSetup::Container(Obstacle::RunValue { name: used }));
    }
    let (user, password) = &container.credentials;
    let written = [&container.image, &container.options, user, password].map(String::as_str);
    if written.iter().chain(&computed).any(|text| has_secret_or_token(text)) {
        return Err(NoSetup::Container(Obstacle::Secret));
    }
    Ok(())
}

fn has_pre_hook(step: &StepSpec) -> bool {
    match &step.action {
        Action::Program(program) => program.source.is_some() && !program.pre.program.is_empty(),
        Action::Composite { steps, source, .. } => source.is_some() && steps.iter().any(has_pre_hook),
        _ => false,
    }
}

/// Returns the step's variables, and its script with the settings for it.
fn own_texts(step: &StepSpec) -> impl Iterator<Item = &str> {
    let of_script = match &step.action {
        Action::Run { script, shell, working_directory } => Some([script, shell, working_directory]),
        _ => None,
    };
    step.env.iter().map(|(_, value)| value).chain(of_script.into_iter().flatten()).map(String::as_str)
}

fn inputs(step: &StepSpec) -> &Variables {
    static NONE: Variables = Vec::new();
    match &step.action {
        Action::Native { with, .. } | Action::Docker { with, .. } => with,
        Action::Composite { inputs, .. } => inputs,
        Action::Program(program) => &program.inputs,
        Action::Run { .. } | Action::Wait { .. } => &NONE,
    }
}

/// Returns the text of each `${{ }}`, in lower case, with `a['b']` written as `a.b`.
fn expressions(text: &str) -> impl Iterator<Item = String> {
    text.split("${{").skip(1).map(|rest| {
        let inner = rest.rsplit_once("}}").map_or(rest, |(inner, _)| inner).to_ascii_lowercase();
        inner.replace("['", ".").replace("']", "").replace(" .", ".").replace(". ", ".")
    })
}
