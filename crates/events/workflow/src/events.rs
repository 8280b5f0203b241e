//! Decides whether an event starts a workflow. Rules: GitHub, "Events that trigger workflows" and "Using
//! filters".

use crate::diagnostic::excerpt;
use crate::filter::{Filter, InvalidPattern};
use crate::model::{Located, Patterns, Trigger};
use crate::schema::activity_types;

/// The parts of an event that are matched against a workflow's triggers.
#[derive(Debug, Clone, Copy, Default)]
pub struct TriggerEvent<'a> {
    /// The event's name, such as `push`.
    pub event: &'a str,
    /// The activity type, such as `opened`. Empty if the event has none.
    pub action: &'a str,
    /// The full name of the pushed ref, such as `refs/heads/main`. For pull requests and merge groups, the
    /// target branch.
    pub git_ref: &'a str,
    /// The changed files. None if they are unknown, in which case every path filter matches.
    pub changed: Option<&'a [String]>,
    /// For `workflow_run` events: the name of the workflow whose run caused the event.
    pub workflow: &'a str,
}

/// Returns the activity types that start a workflow whose trigger has no `types`. Empty means any type.
pub(crate) fn default_activity_types(event: &str) -> &'static [&'static str] {
    match event {
        "pull_request" | "pull_request_target" => &["opened", "synchronize", "reopened"],
        // List the types explicitly, because forges also send types that GitHub does not document.
        other => activity_types(other),
    }
}

/// Returns true if the event matches the trigger. Fails if a filter has an invalid pattern.
pub fn matches_trigger(trigger: &Trigger, incoming: &TriggerEvent<'_>) -> Result<bool, InvalidPattern> {
    Ok(skip_reason(trigger, incoming)?.is_none())
}

/// Returns why the event does not match the trigger, or None if it matches. Fails if a filter has an invalid
/// pattern.
pub fn skip_reason(trigger: &Trigger, incoming: &TriggerEvent<'_>) -> Result<Option<String>, InvalidPattern> {
    let event = trigger.event.value.as_str();
    if event != incoming.event {
        return Ok(Some(format!("it is started by {event}")));
    }
    if !matches_activity_type(trigger, incoming) {
        let types = if trigger.types.is_empty() {
            default_activity_types(event).join(", ")
        } else {
            format_list(&trigger.types)
        };
        return Ok(Some(format!(
            "the {event} event has the type {:?}, but the workflow only runs for {types}",
            incoming.action
        )));
    }
    if !trigger.workflows.is_empty() && !matches_workflow_name(&trigger.workflows, incoming.workflow) {
        return Ok(Some(format!(
            "it runs after {}, not after {:?}",
            format_list(&trigger.workflows),
            incoming.workflow
        )));
    }
    let branches = FilterPair::parse(&trigger.branches)?;
    let tags = FilterPair::parse(&trigger.tags)?;
    if let Some(tag) = incoming.git_ref.strip_prefix("refs/tags/") {
        // A trigger with branch filters but no tag filters matches no tag. Path filters do not apply to tags.
        return Ok(match (&tags, &branches) {
            (None, Some(_)) => Some(format!("it filters by branches, but {tag} is a tag")),
            (Some(tags), _) if !tags.includes(tag) => Some(exclusion_reason("tags", &trigger.tags, tag)),
            _ => None,
        });
    }
    let branch = incoming.git_ref.strip_prefix("refs/heads/").unwrap_or(incoming.git_ref);
    match (&branches, &tags) {
        (None, Some(_)) => return Ok(Some(format!("it filters by tags, but {branch} is a branch"))),
        (Some(branches), _) if !branches.includes(branch) => {
            return Ok(Some(exclusion_reason("branches", &trigger.branches, branch)));
        }
        _ => {}
    }
    Ok(match (FilterPair::parse(&trigger.paths)?, incoming.changed) {
        (Some(paths), Some(changed)) if !changed.iter().any(|path| paths.includes(path)) => {
            Some(match &trigger.paths.ignored {
                Some(ignored) => {
                    format!("all changed files match its paths-ignore: {}", format_list(ignored))
                }
                None => format!(
                    "no changed file matches its paths: {}",
                    format_list(trigger.paths.only.as_deref().unwrap_or_default())
                ),
            })
        }
        _ => None,
    })
}

/// Returns true if the workflow's name is in the list, or if the list matches it as a filter. Entries that
/// are not valid patterns are only compared literally.
fn matches_workflow_name(names: &[Located<String>], workflow: &str) -> bool {
    let all = names.iter().map(|name| name.value.as_str());
    all.clone().any(|name| name == workflow) || {
        let patterns = all.filter(|name| Filter::new([*name]).is_ok());
        Filter::new(patterns).is_ok_and(|filter| filter.matches(workflow))
    }
}

/// Maximum number of patterns listed in a skip reason.
const MAX_SHOWN: usize = 10;

fn format_list(names: &[Located<String>]) -> String {
    let more = if names.len() > MAX_SHOWN { ", ..." } else { "" };
    names.iter().take(MAX_SHOWN).map(|name| excerpt(&name.value)).collect::<Vec<_>>().join(", ") + more
}

/// Builds the skip reason for a branch or tag that a filter excludes.
fn exclusion_reason(filter_key: &str, patterns: &Patterns, name: &str) -> String {
    match (&patterns.only, &patterns.ignored) {
        (_, Some(ignored)) => format!("{name} matches its {filter_key}-ignore: {}", format_list(ignored)),
        (only, None) => {
            format!(
                "{name} does not match its {filter_key}: {}",
                format_list(only.as_deref().unwrap_or_default())
            )
        }
    }
}

/// Returns whether the trigger's `types` accept the event. Ignores the event's name and all filters.
#[must_use]
pub fn matches_activity_type(trigger: &Trigger, incoming: &TriggerEvent<'_>) -> bool {
    if !trigger.types.is_empty() {
        return trigger.types.iter().any(|kind| kind.value == incoming.action);
    }
    let usual = default_activity_types(incoming.event);
    let is_pull_request = matches!(incoming.event, "pull_request" | "pull_request_target");
    usual.is_empty() || usual.contains(&incoming.action) || (incoming.action.is_empty() && !is_pull_request)
}

/// A parsed filter such as `branches`, together with its counterpart such as `branches-ignore`.
struct FilterPair {
    only: Option<Filter>,
    ignored: Option<Filter>,
}

impl FilterPair {
    /// Returns None if the trigger has neither of the two filters.
    fn parse(patterns: &Patterns) -> Result<Option<Self>, InvalidPattern> {
        let read = |patterns: &Option<Vec<Located<String>>>| {
            let read = |patterns: &Vec<Located<String>>| {
                Filter::new(patterns.iter().map(|pattern| pattern.value.as_str()))
            };
            patterns.as_ref().map(read).transpose()
        };
        let only = read(&patterns.only)?;
        let ignored = read(&patterns.ignored)?;
        Ok((only.is_some() || ignored.is_some()).then_some(Self { only, ignored }))
    }

    fn includes(&self, name: &str) -> bool {
        self.only.as_ref().is_none_or(|only| only.matches(name))
            && !self.ignored.as_ref().is_some_and(|ignored| ignored.matches(name))
    }
}
