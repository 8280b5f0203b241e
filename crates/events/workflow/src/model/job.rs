//! Reads jobs. Rules: actions/languageservices `workflow-parser/src/model/converter/job.ts`.

use super::concurrency::{Concurrency, concurrency};
use super::condition::{Condition, condition, default_condition};
use super::container::{Container, Service, container, services};
use super::environment::{Deployment, deployment};
use super::fields::{Dynamic, Entry, Located, boolean, get, keys, literal_list, literal_text, number, text};
use super::identifier::IdRegistry;
use super::permissions::{Permissions, permissions};
use super::runs_on::{RunsOn, runs_on};
use super::step::{Step, steps};
use super::strategy::{Strategy, strategy};
use super::workflow::{Defaults, cache_mode, defaults};
use crate::diagnostic::Position;
use crate::diagnostic_list::Diagnostics;
use crate::schema::{JOB_CONDITION, SERVICES, STEP_CONDITION, has_computed_parts};
use crate::template::{Content, ExtensionYaml, Template};

#[derive(Debug, Clone, PartialEq)]
pub struct Job {
    /// The job's key in the file.
    pub id: Located<String>,
    /// Where the job's value begins, after its key.
    pub at: Position,
    /// The display name. If it is missing, the id is shown.
    pub name: Option<Located<Dynamic<String>>>,
    /// The jobs that must end first.
    pub needs: Vec<Located<String>>,
    pub condition: Option<Condition>,
    pub strategy: Option<Strategy>,
    pub concurrency: Option<Concurrency>,
    /// Permissions of the job's token. If missing, the workflow's apply.
    pub permissions: Option<Permissions>,
    /// Access to caches. If missing, the workflow's `cache-mode` applies.
    pub cache_mode: Option<Located<domain::CacheMode>>,
    pub work: Work,
    /// The raw YAML of the `x-troupe` key.
    pub extension: Option<ExtensionYaml>,
    /// The keys that the file sets for this job, with their positions.
    pub keys: Vec<Located<String>>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Work {
    Steps(Box<Steps>),
    /// Calls another workflow.
    Call(Call),
}

/// A job's steps and the settings that they run with.
#[derive(Debug, Clone, PartialEq)]
pub struct Steps {
    /// The key is required, so this is None only in an invalid file.
    pub runs_on: Option<RunsOn>,
    /// If missing, the `runs-on` label determines what the steps run in.
    pub container: Option<Container>,
    pub services: Vec<Service>,
    /// The complete `services` value, if expressions compute its keys, or lists or maps in it.
    pub computed_services: Option<Template>,
    /// Environment variables of all steps.
    pub env: Option<Template>,
    /// Defaults for steps that run a script.
    pub defaults: Defaults,
    pub environment: Option<Deployment>,
    /// The job's outputs, which are available to the jobs that need it.
    pub outputs: Option<Template>,
    pub timeout_minutes: Option<Located<Dynamic<f64>>>,
    /// Whether the run counts this job as successful even if it fails.
    pub continue_on_error: Option<Located<Dynamic<bool>>>,
    pub steps: Vec<Step>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Call {
    /// `./.github/workflows/x.yml` or `owner/repo/.github/workflows/x.yml@ref`.
    pub workflow: Located<String>,
    /// The inputs passed to the called workflow.
    pub with: Option<Template>,
    pub secrets: Secrets,
}

/// The secrets that a called workflow gets.
#[derive(Debug, Clone, PartialEq)]
pub enum Secrets {
    Nothing,
    /// All secrets of the caller.
    Inherit,
    Explicit(Template),
}

pub(super) fn job(entry: &Entry<'_>, ids: &mut IdRegistry, diags: &mut Diagnostics) -> Job {
    let template = entry.value;
    if let Err(error) = ids.register(entry.key) {
        diags.invalid(entry.at, error.to_string());
    }
    let field = |key: &str| get(template, key);
    let condition = match field("if") {
        Some(node) => condition(node, &JOB_CONDITION, diags),
        None => default_condition(&JOB_CONDITION),
    };
    let work = match field("uses").and_then(literal_text) {
        Some(workflow) if field("runs-on").is_none() => {
            Work::Call(Call { workflow, with: field("with").cloned(), secrets: secrets(field("secrets")) })
        }
        _ => Work::Steps(Box::new(parse_steps_job(template, diags))),
    };
    Job {
        id: entry.name(),
        at: template.at,
        name: field("name").and_then(text).filter(|name| name.value != Dynamic::Literal(String::new())),
        needs: field("needs").map(literal_list).unwrap_or_default(),
        condition,
        strategy: field("strategy").map(|node| strategy(node, diags)),
        concurrency: field("concurrency").and_then(|node| concurrency(node, diags)),
        permissions: field("permissions").and_then(permissions),
        cache_mode: field("cache-mode").and_then(cache_mode),
        work,
        extension: extension(template),
        keys: keys(template),
    }
}

fn parse_steps_job(template: &Template, diags: &mut Diagnostics) -> Steps {
    let field = |key: &str| get(template, key);
    Steps {
        runs_on: field("runs-on").map(|node| runs_on(node, diags)),
        container: field("container").map(|node| container(node, diags)),
        services: field("services").map(|node| services(node, diags)).unwrap_or_default(),
        computed_services: field("services").filter(|node| has_computed_parts(node, &SERVICES)).cloned(),
        env: field("env").cloned(),
        defaults: defaults(field("defaults")),
        environment: field("environment").and_then(deployment),
        outputs: field("outputs").cloned(),
        timeout_minutes: field("timeout-minutes").and_then(number),
        continue_on_error: field("continue-on-error").and_then(boolean),
        steps: field("steps").map(|node| steps(node, &STEP_CONDITION, diags)).unwrap_or_default(),
    }
}

pub(super) fn extension(template: &Template) -> Option<ExtensionYaml> {
    match &get(template, "x-troupe")?.content {
        Content::Foreign(foreign) => Some(foreign.clone()),
        _ => None,
    }
}

fn secrets(template: Option<&Template>) -> Secrets {
    match template {
        None => Secrets::Nothing,
        Some(node) if node.text().as_deref() == Some("inherit") => Secrets::Inherit,
        Some(node) => Secrets::Explicit(node.clone()),
    }
}
