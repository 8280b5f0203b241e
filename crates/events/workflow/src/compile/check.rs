//! Finds everything in a workflow that Troupe does not support.

use domain::{ActionSource, EventKind, limits};

use super::job;
use super::uses::ActionInliner;
use crate::diagnostic::{Position, closest_match, excerpt};
use crate::diagnostic_list::Diagnostics;
use crate::file_cache::{FileTracker, Origin, qualify_uses};
use crate::filter::{Filter, MAX_BYTES};
use crate::model::{
    Call, Job, Located, Patterns, Permissions, PinResult, Trigger, Work, Workflow, check_and_record_calls,
};
use crate::remote::{Remote, local_directory};
use crate::schema::activity_types;

/// Maximum number of patterns in a filter. Each pattern is matched against every changed file.
const MAX_PATTERNS: usize = 100;

/// Events that never start a workflow, and why.
const UNSUPPORTED_EVENTS: [(&str, &str); 5] = [
    ("dynamic", "no forge sends it"),
    ("image_version", "no forge sends it"),
    ("interactive_component", "no forge sends it"),
    ("member", "Troupe does not read its webhook"),
    ("pull_request_comment", "GitHub has no such event; use issue_comment"),
];

pub(crate) fn check(
    workflow: &Workflow,
    origin: Origin<'_>,
    files: &FileTracker<'_>,
    diags: &mut Diagnostics,
) {
    for event in &workflow.on {
        check_trigger(event, diags);
    }
    warn_of_untrusted_cache_writes(workflow, diags);
    let count = workflow.jobs.len();
    if count > limits::MAX_JOBS_PER_RUN {
        diags.unsupported(
            workflow.jobs_at,
            format!("{count} jobs, the limit is {}", limits::MAX_JOBS_PER_RUN),
        );
        return;
    }
    super::network::check(workflow, diags);
    let mut inliner = ActionInliner::new(files, origin);
    let source = origin.source;
    for one in &workflow.jobs {
        match &one.work {
            Work::Steps(work) => job::check(workflow, one, work, &mut inliner, diags),
            Work::Call(_) => {}
        }
    }
    let missing = |one: &Job| match &one.work {
        Work::Steps(_) => None,
        Work::Call(call) => why_call_is_unavailable(call, source, files).map(|why| (call.workflow.at, why)),
    };
    let missing: Vec<_> = workflow.jobs.iter().filter_map(missing).collect();
    let is_complete = missing.is_empty();
    missing.into_iter().for_each(|(at, why)| diags.unsupported(at, why));
    if is_complete {
        // Assume that the repository grants all permissions. When the run is created, a called workflow is
        // still limited to its caller's permissions.
        check_and_record_calls(workflow, source, files, &Permissions::WriteAll)
            .into_iter()
            .for_each(|one| diags.add(one));
    }
}

/// Warns if a workflow that outsiders can trigger is set to save caches. GitHub gives a warning too, because
/// on GitHub every later run of the default branch restores such caches.
fn warn_of_untrusted_cache_writes(workflow: &Workflow, diags: &mut Diagnostics) {
    let mut events = workflow.on.iter().map(|trigger| trigger.event.value.as_str());
    let Some(event) =
        events.find(|name| EventKind::from_name(name).is_some_and(EventKind::can_come_from_outsiders))
    else {
        return;
    };
    let modes = workflow.jobs.iter().flat_map(|job| &job.cache_mode).chain(&workflow.cache_mode);
    for mode in modes.filter(|mode| mode.value.saves()) {
        let why = "so only outside events and forks restore the caches that its runs save";
        diags.warn(mode.at, format!("strangers can cause {event}, {why}"));
    }
}

/// Returns why a called workflow is unavailable. Returns None if the workflow is available, or if its
/// repository cannot be queried here.
fn why_call_is_unavailable(
    call: &Call,
    source: Option<&ActionSource>,
    files: &FileTracker<'_>,
) -> Option<String> {
    let uses = &qualify_uses(&call.workflow.value, source);
    let name = excerpt(&call.workflow.value);
    // Such a file could pass for the workflow of another repository, also in an identity token.
    if local_directory(uses).is_some_and(|path| !path.starts_with('.') && path.contains('@')) {
        return Some(format!("cannot call the workflow {name:?}: remove the @ from its path"));
    }
    match Remote::parse(uses).map(|remote| files.pin(&remote)) {
        Some(PinResult::Unknown) => return None,
        Some(PinResult::Refused(why) | PinResult::Missing(why)) => {
            return Some(format!("cannot call the workflow {name:?}: {why}"));
        }
        Some(PinResult::At(_)) | None => {}
    }
    files.workflow(uses).is_none().then(|| format!("there is no workflow {name:?} at this commit"))
}

fn check_trigger(trigger: &Trigger, diags: &mut Diagnostics) {
    let event = trigger.event.value.as_str();
    if let Some((_, why)) = UNSUPPORTED_EVENTS.iter().find(|(name, _)| *name == event) {
        diags.warn(trigger.event.at, format!("the event {event:?} does not start runs: {why}"));
    }
    for (patterns, key_path) in
        [(&trigger.branches, "branches"), (&trigger.tags, "tags"), (&trigger.paths, "paths")]
    {
        check_filter_pair(patterns, &format!("on.{event}.{key_path}"), trigger.event.at, diags);
    }
    check_activity_types(trigger, diags);
    if trigger.schedules.len() > limits::MAX_SCHEDULES {
        let found = trigger.schedules.len();
        diags.unsupported(
            trigger.event.at,
            format!("{found} schedules, the limit is {}", limits::MAX_SCHEDULES),
        );
    }
}

/// Warns about activity types that never start a run here, and about those that GitHub does not document.
fn check_activity_types(trigger: &Trigger, diags: &mut Diagnostics) {
    let event = trigger.event.value.as_str();
    let documented = activity_types(event);
    let supported: Option<&[&str]> = match event {
        "workflow_run" => Some(&["completed", "requested"]),
        "merge_group" => Some(&["checks_requested"]),
        _ => None,
    };
    let known = supported.unwrap_or(documented);
    for kind in trigger.types.iter().filter(|kind| !known.is_empty() && !known.contains(&kind.value.as_str()))
    {
        let shown = excerpt(&kind.value);
        let hint =
            closest_match(known.iter().copied(), &kind.value).map(|near| format!(" Did you mean {near:?}?"));
        let hint = hint.unwrap_or_default();
        let message = match supported {
            Some(kinds) => format!(
                "{event} with the type {shown:?} does not start runs here.{hint} Supported: {}",
                kinds.join(", ")
            ),
            None => {
                format!("{event} has no documented type {shown:?}, so that probably starts no runs.{hint}")
            }
        };
        diags.warn(kind.at, message);
    }
}

fn check_filter_pair(patterns: &Patterns, key_path: &str, at: Position, diags: &mut Diagnostics) {
    if patterns.only.is_some() && patterns.ignored.is_some() {
        diags.invalid(
            at,
            format!("{key_path} and {key_path}-ignore cannot be used together; exclude with ! patterns in {key_path}"),
        );
    }
    for list in [&patterns.only, &patterns.ignored].into_iter().flatten() {
        check_filter(list, key_path, at, diags);
    }
}

fn check_filter(patterns: &[Located<String>], key_path: &str, at: Position, diags: &mut Diagnostics) {
    let at = patterns.first().map_or(at, |first| first.at);
    if patterns.len() > MAX_PATTERNS {
        diags.unsupported(
            at,
            format!("{} patterns in {key_path}, the limit is {MAX_PATTERNS}", patterns.len()),
        );
        return;
    }
    if let Some(long) = patterns.iter().find(|pattern| pattern.value.len() > MAX_BYTES) {
        let bytes = long.value.len();
        diags.unsupported(
            long.at,
            format!("a pattern of {bytes} bytes in {key_path}, the limit is {MAX_BYTES}"),
        );
        return;
    }
    if let Err(error) = Filter::new(patterns.iter().map(|pattern| pattern.value.as_str())) {
        diags.invalid(at, error.to_string());
    }
}
