//! Reads a whole workflow. Rules: actions/languageservices `workflow-parser/src/model/convert.ts`.

use domain::CacheMode;

use super::concurrency::{Concurrency, concurrency};
use super::fields::{Dynamic, Located, entries, get, keys, literal_text, text, whole};
use super::identifier::IdRegistry;
use super::job::{Job, extension, job};
use super::needs;
use super::permissions::{Permissions, permissions};
use super::trigger::{Trigger, triggers};
use crate::diagnostic::Position;
use crate::diagnostic_list::Diagnostics;
use crate::dialect::Dialect;
use crate::template::{Content, ExtensionYaml, Template};

#[derive(Debug, Clone, PartialEq)]
pub struct Workflow {
    pub at: Position,
    pub name: Option<Located<String>>,
    pub run_name: Option<Located<Dynamic<String>>>,
    /// The events that start the workflow.
    pub on: Vec<Trigger>,
    /// Environment variables of all jobs.
    pub env: Option<Template>,
    /// Defaults for steps that run a script.
    pub defaults: Defaults,
    /// Permissions of the run's token.
    pub permissions: Option<Permissions>,
    pub cache_mode: Option<Located<CacheMode>>,
    pub concurrency: Option<Concurrency>,
    /// The jobs, in file order.
    pub jobs: Vec<Job>,
    pub jobs_at: Position,
    /// The raw YAML of the `x-troupe` key.
    pub extension: Option<ExtensionYaml>,
    /// The top-level keys that the file sets, with their positions.
    pub keys: Vec<Located<String>>,
}

/// The shell and working directory from `defaults.run`. They apply to steps that do not set their own.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Defaults {
    pub shell: Option<Located<Dynamic<String>>>,
    pub working_directory: Option<Located<Dynamic<String>>>,
    /// The complete `run`, if expressions may compute its keys. The other fields then have only what the file
    /// writes out.
    pub whole: Option<Template>,
}

pub(crate) fn workflow(template: &Template, dialect: Dialect, diags: &mut Diagnostics) -> Workflow {
    let field = |key: &str| get(template, key);
    let mut jobs = Vec::new();
    if let Some(node) = field("jobs") {
        let mut ids = IdRegistry::default();
        jobs.extend(entries(node).map(|entry| job(&entry, &mut ids, diags)));
        if matches!(node.content, Content::Map(_)) {
            needs::check(&jobs, node.at, diags);
        }
    }
    Workflow {
        at: template.at,
        name: field("name").and_then(literal_text),
        run_name: field("run-name").and_then(text),
        on: field("on").map(|node| triggers(node, dialect, diags)).unwrap_or_default(),
        env: field("env").cloned(),
        defaults: defaults(field("defaults")),
        permissions: field("permissions").and_then(permissions),
        cache_mode: field("cache-mode").and_then(cache_mode),
        concurrency: field("concurrency").and_then(|node| concurrency(node, diags)),
        jobs_at: field("jobs").map_or(template.at, |node| node.at),
        jobs,
        extension: extension(template),
        keys: keys(template),
    }
}

pub(super) fn cache_mode(template: &Template) -> Option<Located<CacheMode>> {
    let Located { at, value } = literal_text(template)?;
    Some(Located { at, value: CacheMode::from_name(&value)? })
}

pub(super) fn defaults(template: Option<&Template>) -> Defaults {
    let Some(run) = template.and_then(|node| get(node, "run")) else { return Defaults::default() };
    Defaults {
        shell: get(run, "shell").and_then(text),
        working_directory: get(run, "working-directory").and_then(text),
        whole: whole(run),
    }
}
