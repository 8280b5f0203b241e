//! Reads a whole workflow. Rules: actions/languageservices `workflow-parser/src/model/convert.ts`.

use domain::CacheMode;

use super::concurrency::{Concurrency, concurrency};
use super::fields::{Dynamic, Located, entries, get, keys, plain, text};
use super::identifier::Ids;
use super::job::{Job, job};
use super::needs;
use super::permissions::{Permissions, permissions};
use super::trigger::{Trigger, triggers};
use crate::complaints::Complaints;
use crate::diagnostic::At;
use crate::template::{Content, Template};

#[derive(Debug, Clone, PartialEq)]
pub struct Workflow {
    pub at: At,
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
    /// In file order.
    pub jobs: Vec<Job>,
    pub jobs_at: At,
    /// All keys in the file.
    pub keys: Vec<Located<String>>,
}

/// `defaults.run`, for steps that do not set these.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Defaults {
    pub shell: Option<Located<Dynamic<String>>>,
    pub working_directory: Option<Located<Dynamic<String>>>,
}

pub(crate) fn workflow(template: &Template, c: &mut Complaints) -> Workflow {
    let of = |key: &str| get(template, key);
    let mut jobs = Vec::new();
    if let Some(node) = of("jobs") {
        let mut ids = Ids::default();
        jobs.extend(entries(node).map(|entry| job(&entry, &mut ids, c)));
        if matches!(node.content, Content::Map(_)) {
            needs::check(&jobs, node.at, c);
        }
    }
    Workflow {
        at: template.at,
        name: of("name").and_then(plain),
        run_name: of("run-name").and_then(text),
        on: of("on").map(|node| triggers(node, c)).unwrap_or_default(),
        env: of("env").cloned(),
        defaults: defaults(of("defaults")),
        permissions: of("permissions").and_then(permissions),
        cache_mode: of("cache-mode").and_then(cache_mode),
        concurrency: of("concurrency").and_then(|node| concurrency(node, c)),
        jobs_at: of("jobs").map_or(template.at, |node| node.at),
        jobs,
        keys: keys(template),
    }
}

pub(super) fn cache_mode(template: &Template) -> Option<Located<CacheMode>> {
    let Located { at, value } = plain(template)?;
    Some(Located { at, value: CacheMode::named(&value)? })
}

pub(super) fn defaults(template: Option<&Template>) -> Defaults {
    let Some(run) = template.and_then(|node| get(node, "run")) else { return Defaults::default() };
    Defaults {
        shell: get(run, "shell").and_then(text),
        working_directory: get(run, "working-directory").and_then(text),
    }
}
