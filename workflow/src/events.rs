//! Decides whether an event starts a workflow. Rules: GitHub, "Events that trigger workflows" and "Using
//! filters".
//!
//! Must not depend on forges or on how events are received.

use crate::diagnostic::cut;
use crate::filter::{Filter, InvalidPattern};
use crate::model::{Located, Patterns, Trigger};
use crate::schema::types_of;

/// An event to compare with triggers.
#[derive(Debug, Clone, Copy, Default)]
pub struct Happened<'a> {
    /// Such as `push`.
    pub event: &'a str,
    /// The activity type, such as `opened`. Empty if the event has none.
    pub action: &'a str,
    /// The full name of the pushed ref, such as `refs/heads/main`. For pull requests and merge groups, the
    /// target branch.
    pub git_ref: &'a str,
    /// The changed files. None if they are not known, and then path filters match.
    pub changed: Option<&'a [String]>,
    /// For `workflow_run`: the workflow's name.
    pub workflow: &'a str,
}

/// Activity types that start a workflow if its trigger has no `types`. Empty if any does.
pub(crate) fn usual(event: &str) -> &'static [&'static str] {
    match event {
        "pull_request" | "pull_request_target" => &["opened", "synchronize", "reopened"],
        // Forges also send types that no workflow can name.
        other => types_of(other),
    }
}

/// Whether an event starts the workflow. Fails if a filter has an invalid pattern.
pub fn starts(trigger: &Trigger, happened: &Happened<'_>) -> Result<bool, InvalidPattern> {
    Ok(held_back(trigger, happened)?.is_none())
}

/// Why an event does not start the workflow. None if it does. Fails if a filter has an invalid pattern.
pub fn held_back(trigger: &Trigger, happened: &Happened<'_>) -> Result<Option<String>, InvalidPattern> {
    let event = trigger.event.value.as_str();
    if event != happened.event {
        return Ok(Some(format!("it is started by {event}")));
    }
    if !wants_action(trigger, happened) {
        let types = if trigger.types.is_empty() { usual(event).join(", ") } else { shown(&trigger.types) };
        return Ok(Some(format!(
            "the {event} event has the type {:?}, but the workflow only runs for {types}",
            happened.action
        )));
    }
    if !trigger.workflows.is_empty() && !is_named(&trigger.workflows, happened.workflow) {
        return Ok(Some(format!(
            "it runs after {}, not after {:?}",
            shown(&trigger.workflows),
            happened.workflow
        )));
    }
    let (branches, tags) = (Selection::of(&trigger.branches)?, Selection::of(&trigger.tags)?);
    if let Some(tag) = happened.git_ref.strip_prefix("refs/tags/") {
        // If only branches are filtered, no tag matches, and the reverse. Path filters do not apply to tags.
        return Ok(match (&tags, &branches) {
            (None, Some(_)) => Some(format!("it filters by branches, but {tag} is a tag")),
            (Some(tags), _) if !tags.lets_in(tag) => Some(left_out("tags", &trigger.tags, tag)),
            _ => None,
        });
    }
    let branch = happened.git_ref.strip_prefix("refs/heads/").unwrap_or(happened.git_ref);
    match (&branches, &tags) {
        (None, Some(_)) => return Ok(Some(format!("it filters by tags, but {branch} is a branch"))),
        (Some(branches), _) if !branches.lets_in(branch) => {
            return Ok(Some(left_out("branches", &trigger.branches, branch)));
        }
        _ => {}
    }
    Ok(match (Selection::of(&trigger.paths)?, happened.changed) {
        (Some(paths), Some(changed)) if !changed.iter().any(|path| paths.lets_in(path)) => {
            Some(match &trigger.paths.ignored {
                Some(ignored) => format!("all changed files match its paths-ignore: {}", shown(ignored)),
                None => format!(
                    "no changed file matches its paths: {}",
                    shown(trigger.paths.only.as_deref().unwrap_or_default())
                ),
            })
        }
        _ => None,
    })
}

/// Whether a workflow's name is in the list, or the last matching pattern includes it. Names that are not
/// valid patterns are compared literally.
fn is_named(names: &[Located<String>], workflow: &str) -> bool {
    let all = names.iter().map(|name| name.value.as_str());
    all.clone().any(|name| name == workflow) || {
        let patterns = all.filter(|name| Filter::new([*name]).is_ok());
        Filter::new(patterns).is_ok_and(|filter| filter.matches(workflow))
    }
}

/// Patterns shown in a reason.
const MAX_SHOWN: usize = 10;

fn shown(names: &[Located<String>]) -> String {
    let more = if names.len() > MAX_SHOWN { ", ..." } else { "" };
    names.iter().take(MAX_SHOWN).map(|name| cut(&name.value)).collect::<Vec<_>>().join(", ") + more
}

/// The reason for a branch or tag that a filter excludes.
fn left_out(of: &str, patterns: &Patterns, name: &str) -> String {
    match (&patterns.only, &patterns.ignored) {
        (_, Some(ignored)) => format!("{name} matches its {of}-ignore: {}", shown(ignored)),
        (only, None) => {
            format!("{name} does not match its {of}: {}", shown(only.as_deref().unwrap_or_default()))
        }
    }
}

fn wants_action(trigger: &Trigger, happened: &Happened<'_>) -> bool {
    if !trigger.types.is_empty() {
        return trigger.types.iter().any(|kind| kind.value == happened.action);
    }
    let usual = usual(happened.event);
    let is_pull_request = matches!(happened.event, "pull_request" | "pull_request_target");
    usual.is_empty() || usual.contains(&happened.action) || (happened.action.is_empty() && !is_pull_request)
}

/// A filter and its `-ignore` form, parsed.
struct Selection {
    only: Option<Filter>,
    ignored: Option<Filter>,
}

impl Selection {
    /// None if there is no filter.
    fn of(patterns: &Patterns) -> Result<Option<Self>, InvalidPattern> {
        let read = |patterns: &Option<Vec<Located<String>>>| {
            let read = |patterns: &Vec<Located<String>>| {
                Filter::new(patterns.iter().map(|pattern| pattern.value.as_str()))
            };
            patterns.as_ref().map(read).transpose()
        };
        let (only, ignored) = (read(&patterns.only)?, read(&patterns.ignored)?);
        Ok((only.is_some() || ignored.is_some()).then_some(Self { only, ignored }))
    }

    fn lets_in(&self, name: &str) -> bool {
        self.only.as_ref().is_none_or(|only| only.matches(name))
            && !self.ignored.as_ref().is_some_and(|ignored| ignored.matches(name))
    }
}
