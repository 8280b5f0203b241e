//! Reads steps. Rules: actions/languageservices `workflow-parser/src/model/converter/steps.ts`.

use super::condition::{Condition, condition, default_condition};
use super::fields::{
    Dynamic, Located, boolean, entries, get, keys, literal_list, literal_text, number, text,
};
use super::identifier::IdRegistry;
use crate::diagnostic::{Position, excerpt};
use crate::diagnostic_list::Diagnostics;
use crate::expression::Scope;
use crate::template::{Content, Template};

#[derive(Debug, Clone, PartialEq)]
pub struct Step {
    pub at: Position,
    /// The step's id. If the file sets none, this is a generated id that starts with `__`.
    pub id: String,
    /// The display name.
    pub name: Option<Located<Dynamic<String>>>,
    pub condition: Option<Condition>,
    pub action: Action,
    /// The step's own environment variables.
    pub env: Option<Template>,
    /// Whether the job continues if this step fails.
    pub continue_on_error: Option<Located<Dynamic<bool>>>,
    pub timeout_minutes: Option<Located<Dynamic<f64>>>,
    /// Whether the next step starts without waiting for this one.
    pub background: bool,
    /// The keys that the file sets for this step, with their positions.
    pub keys: Vec<Located<String>>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Action {
    Run {
        script: Located<Dynamic<String>>,
        shell: Option<Located<Dynamic<String>>>,
        working_directory: Option<Located<Dynamic<String>>>,
    },
    Uses {
        action: Located<String>,
        /// The inputs passed to the action.
        with: Option<Template>,
    },
    /// Waits for these background steps.
    Wait(Vec<Located<String>>),
    /// Waits for all background steps.
    WaitAll,
    /// Cancels a background step.
    Cancel(Located<String>),
    /// Runs these steps at the same time.
    Parallel(Vec<Step>),
}

/// Reads a list of steps. `scope` lists the contexts and functions that their conditions may use.
pub(super) fn steps(template: &Template, scope: &Scope, diags: &mut Diagnostics) -> Vec<Step> {
    let Content::List(items) = &template.content else { return Vec::new() };
    let mut ids = IdRegistry::default();
    let mut read: Vec<_> = items.iter().filter_map(|item| step(item, scope, &mut ids, diags)).collect();
    // Generate missing ids last, when all ids from the file are known.
    for step in read.iter_mut().filter(|step| step.id.is_empty()) {
        step.id = ids.generate(&generated_id_stem(&step.action));
    }
    read
}

fn step(template: &Template, scope: &Scope, ids: &mut IdRegistry, diags: &mut Diagnostics) -> Option<Step> {
    let id = get(template, "id").and_then(literal_text);
    if let Some(id) = &id
        && let Err(why) = ids.register(&id.value)
    {
        diags.invalid(id.at, format!("{why}: a step's id is {:?}", excerpt(&id.value)));
    }
    let condition = match get(template, "if") {
        Some(node) => condition(node, scope, diags),
        None => default_condition(scope),
    };
    let Some(action) = action(template, scope, diags) else {
        diags.invalid(template.at, "Expected one of uses or run to be defined");
        return None;
    };
    Some(Step {
        at: template.at,
        id: id.map(|id| id.value).unwrap_or_default(),
        name: get(template, "name").and_then(text),
        condition,
        action,
        env: get(template, "env").cloned(),
        continue_on_error: get(template, "continue-on-error").and_then(boolean),
        timeout_minutes: get(template, "timeout-minutes").and_then(number),
        background: get(template, "background").is_some_and(|node| node.content == Content::Boolean(true)),
        keys: keys(template),
    })
}

fn action(template: &Template, scope: &Scope, diags: &mut Diagnostics) -> Option<Action> {
    for entry in entries(template) {
        let action = match entry.key {
            "run" => Action::Run {
                script: text(entry.value)?,
                shell: get(template, "shell").and_then(text),
                working_directory: get(template, "working-directory").and_then(text),
            },
            "uses" => {
                let action = literal_text(entry.value)?;
                if !is_valid_uses(&action.value) {
                    let message = "Expected format {org}/{repo}[/path]@ref. Actual";
                    diags.invalid(action.at, format!("{message} '{}'", excerpt(&action.value)));
                }
                Action::Uses { action, with: get(template, "with").cloned() }
            }
            "wait" => Action::Wait(literal_list(entry.value)),
            "wait-all" => Action::WaitAll,
            "cancel" => Action::Cancel(literal_text(entry.value)?),
            "parallel" => Action::Parallel(steps(entry.value, scope, diags)),
            _ => continue,
        };
        return Some(action);
    }
    None
}

/// Returns true for the forms `docker://image`, `./path`, `$/path` and `org/repo[/path]@ref`.
fn is_valid_uses(uses: &str) -> bool {
    if uses.starts_with("docker://")
        || uses.starts_with("./")
        || uses.starts_with(".\\")
        || uses.starts_with("$/")
    {
        return true;
    }
    match uses.split('@').collect::<Vec<_>>().as_slice() {
        [path, version] => repository(path).is_some() && !version.is_empty(),
        _ => false,
    }
}

/// Returns the owner and the repository name, which are the first two segments of the path.
fn repository(path: &str) -> Option<(&str, &str)> {
    let mut parts = path.split(['/', '\\']).filter(|part| !part.is_empty());
    Some((parts.next()?, parts.next()?))
}

fn generated_id_stem(action: &Action) -> String {
    let base = match action {
        Action::Run { .. } => "run".to_owned(),
        Action::Uses { action, .. } => {
            let uses = action.value.as_str();
            if let Some(image) = uses.strip_prefix("docker://") {
                image.to_owned()
            } else if uses.starts_with("./") || uses.starts_with(".\\") || uses.starts_with("$/") {
                "self".to_owned()
            } else {
                let path = uses.split('@').next().unwrap_or_default();
                repository(path).map(|(owner, name)| format!("{owner}/{name}")).unwrap_or_default()
            }
        }
        Action::Wait(_) => "wait".to_owned(),
        Action::WaitAll => "wait-all".to_owned(),
        Action::Cancel(_) => "cancel".to_owned(),
        Action::Parallel(_) => "parallel".to_owned(),
    };
    if base.is_empty() { "run".to_owned() } else { base }
}
