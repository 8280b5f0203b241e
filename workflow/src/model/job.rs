//! Reads jobs. Rules: actions/languageservices `workflow-parser/src/model/converter/job.ts`.

use super::concurrency::{Concurrency, concurrency};
use super::condition::{Condition, condition, without};
use super::container::{Container, Service, container, services};
use super::environment::{Deployment, deployment};
use super::fields::{Dynamic, Entry, Located, boolean, get, keys, number, plain, plain_list, text};
use super::identifier::Ids;
use super::permissions::{Permissions, permissions};
use super::runs_on::{RunsOn, runs_on};
use super::step::{Step, steps};
use super::strategy::{Strategy, strategy};
use super::workflow::{Defaults, cache_mode, defaults};
use crate::complaints::Complaints;
use crate::diagnostic::At;
use crate::schema::{JOB_CONDITION, STEP_CONDITION};
use crate::template::{Content, Foreign, Template};

#[derive(Debug, Clone, PartialEq)]
pub struct Job {
    /// The job's key in the file.
    pub id: Located<String>,
    /// Where the job's value begins, after its key.
    pub at: At,
    /// The display name. If it is missing, the id is shown.
    pub name: Option<Located<Dynamic<String>>>,
    /// The jobs that must end first.
    pub needs: Vec<Located<String>>,
    pub condition: Option<Condition>,
    pub strategy: Option<Strategy>,
    pub concurrency: Option<Concurrency>,
    /// Permissions of the job's token. If missing, the workflow's apply.
    pub permissions: Option<Permissions>,
    /// If missing, the workflow's applies.
    pub cache_mode: Option<Located<domain::CacheMode>>,
    pub work: Work,
    /// All keys in the file.
    pub keys: Vec<Located<String>>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Work {
    Steps(Box<Steps>),
    /// Calls another workflow.
    Call(Call),
}

/// The steps of a job and what they run in.
#[derive(Debug, Clone, PartialEq)]
pub struct Steps {
    /// Required, so None only after an error.
    pub runs_on: Option<RunsOn>,
    /// If missing, the steps run on the machine itself or in the image of its label.
    pub container: Option<Container>,
    pub services: Vec<Service>,
    /// Environment variables of all steps.
    pub env: Option<Template>,
    /// Defaults for steps that run a script.
    pub defaults: Defaults,
    pub environment: Option<Deployment>,
    /// Available to jobs that need this one.
    pub outputs: Option<Template>,
    pub timeout_minutes: Option<Located<Dynamic<f64>>>,
    /// Whether the run counts this job as successful even if it fails.
    pub continue_on_error: Option<Located<Dynamic<bool>>>,
    pub steps: Vec<Step>,
    /// The key `x-troupe`.
    pub extension: Option<Foreign>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Call {
    /// `./.github/workflows/x.yml` or `owner/repo/.github/workflows/x.yml@ref`.
    pub workflow: Located<String>,
    /// The inputs.
    pub with: Option<Template>,
    pub secrets: Secrets,
}

/// The secrets that a called workflow gets.
#[derive(Debug, Clone, PartialEq)]
pub enum Secrets {
    Nothing,
    /// All secrets of the caller.
    Inherit,
    Given(Template),
}

pub(super) fn job(entry: &Entry<'_>, ids: &mut Ids, c: &mut Complaints) -> Job {
    let template = entry.value;
    if let Err(why) = ids.take(entry.key) {
        c.invalid(entry.at, why);
    }
    let of = |key: &str| get(template, key);
    let condition = match of("if") {
        Some(node) => condition(node, &JOB_CONDITION, c),
        None => without(&JOB_CONDITION),
    };
    let work = match of("uses").and_then(plain) {
        Some(workflow) if of("runs-on").is_none() => {
            Work::Call(Call { workflow, with: of("with").cloned(), secrets: secrets(of("secrets")) })
        }
        _ => Work::Steps(Box::new(with_steps(template, c))),
    };
    Job {
        id: entry.name(),
        at: template.at,
        name: of("name").and_then(text).filter(|name| name.value != Dynamic::Is(String::new())),
        needs: of("needs").map(plain_list).unwrap_or_default(),
        condition,
        strategy: of("strategy").map(|node| strategy(node, c)),
        concurrency: of("concurrency").and_then(|node| concurrency(node, c)),
        permissions: of("permissions").and_then(permissions),
        cache_mode: of("cache-mode").and_then(cache_mode),
        work,
        keys: keys(template),
    }
}

fn with_steps(template: &Template, c: &mut Complaints) -> Steps {
    let of = |key: &str| get(template, key);
    Steps {
        runs_on: of("runs-on").map(|node| runs_on(node, c)),
        container: of("container").map(|node| container(node, c)),
        services: of("services").map(|node| services(node, c)).unwrap_or_default(),
        env: of("env").cloned(),
        defaults: defaults(of("defaults")),
        environment: of("environment").and_then(deployment),
        outputs: of("outputs").cloned(),
        timeout_minutes: of("timeout-minutes").and_then(number),
        continue_on_error: of("continue-on-error").and_then(boolean),
        steps: of("steps").map(|node| steps(node, &STEP_CONDITION, c)).unwrap_or_default(),
        extension: of("x-troupe").and_then(|node| match &node.content {
            Content::Foreign(foreign) => Some(foreign.clone()),
            _ => None,
        }),
    }
}

fn secrets(template: Option<&Template>) -> Secrets {
    match template {
        None => Secrets::Nothing,
        Some(node) if node.text().as_deref() == Some("inherit") => Secrets::Inherit,
        Some(node) => Secrets::Given(node.clone()),
    }
}
