//! Finds everything in a workflow that Troupe does not support.

use domain::{ActionSource, EventKind, limits};

use super::job;
use super::uses::Unfolding;
use crate::complaints::Complaints;
use crate::diagnostic::{At, cut};
use crate::filter::{Filter, MAX_BYTES};
use crate::library::{Used, seen_from};
use crate::model::{Call, Job, Located, Patterns, Permissions, Pinned, Trigger, Work, Workflow, calls};
use crate::remote::Remote;
use crate::schema::{Definition, WholeExpression, whole_expressions};
use crate::template::Template;

/// Each pattern becomes a regular expression, so both their number and their length are limited.
const MAX_PATTERNS: usize = 100;

/// Events that never start a workflow, and why.
const NEVER: [(&str, &str); 2] = [
    ("image_version", "no forge sends it"),
    ("pull_request_comment", "GitHub has no such event; use issue_comment"),
];

pub(crate) fn check(
    (workflow, source): (&Workflow, Option<&ActionSource>),
    files: &Used<'_>,
    c: &mut Complaints,
) {
    for event in &workflow.on {
        trigger(event, c);
    }
    saving_outside(workflow, c);
    let count = workflow.jobs.len();
    if count > limits::MAX_JOBS_PER_RUN {
        c.unsupported(workflow.jobs_at, format!("{count} jobs, the limit is {}", limits::MAX_JOBS_PER_RUN));
        return;
    }
    let mut unfolding = Unfolding::new(files, source);
    for one in &workflow.jobs {
        match &one.work {
            Work::Steps(work) => job::check(workflow, one, work, &mut unfolding, c),
            Work::Call(_) => {}
        }
    }
    let missing = |one: &Job| match &one.work {
        Work::Steps(_) => None,
        Work::Call(call) => missing(call, source, files).map(|why| (call.workflow.at, why)),
    };
    let missing: Vec<_> = workflow.jobs.iter().filter_map(missing).collect();
    let is_complete = missing.is_empty();
    missing.into_iter().for_each(|(at, why)| c.unsupported(at, why));
    if is_complete {
        // A called workflow that asks for more permissions than its caller has does not get them.
        calls((workflow, source), files, &Permissions::WriteAll).into_iter().for_each(|one| c.add(one));
    }
}

/// GitHub warns here too: there, every later run of the default branch restores such caches.
fn saving_outside(workflow: &Workflow, c: &mut Complaints) {
    let mut events = workflow.on.iter().map(|trigger| trigger.event.value.as_str());
    let Some(event) = events.find(|name| EventKind::named(name).is_some_and(EventKind::is_outside)) else {
        return;
    };
    let modes = workflow.jobs.iter().flat_map(|job| &job.cache_mode).chain(&workflow.cache_mode);
    for mode in modes.filter(|mode| mode.value.saves()) {
        let why = "so only outside events and forks restore the caches that its runs save";
        c.warn(mode.at, format!("strangers can cause {event}, {why}"));
    }
}

/// Reports maps, lists and keys given by an expression, where the model cannot hold one.
pub(crate) fn computed(template: &Template, definition: &'static Definition, c: &mut Complaints) {
    for WholeExpression { at, of, is_key } in whole_expressions(template, definition) {
        let of = cut(&of);
        let message = match is_key {
            true => format!(
                "an expression as a key in {of} is not supported; write out the key \
                 and use an expression for its value"
            ),
            false => format!(
                "a single expression for {of} is not supported; write out its entries \
                 and use expressions inside them"
            ),
        };
        c.unsupported(at, message);
    }
}

/// Why a called workflow is not available. None if it is, or if nobody can tell here.
fn missing(call: &Call, source: Option<&ActionSource>, files: &Used<'_>) -> Option<String> {
    let (uses, name) = (&seen_from(&call.workflow.value, source), cut(&call.workflow.value));
    match Remote::parse(uses).map(|remote| files.pin(&remote)) {
        Some(Pinned::Unknown) => return None,
        Some(Pinned::Refused(why)) => return Some(format!("cannot call the workflow {name:?}: {why}")),
        Some(Pinned::At(_)) | None => {}
    }
    files.workflow(uses).is_none().then(|| format!("there is no workflow {name:?} at this commit"))
}

fn trigger(trigger: &Trigger, c: &mut Complaints) {
    let event = trigger.event.value.as_str();
    if let Some((_, why)) = NEVER.iter().find(|(name, _)| *name == event) {
        c.warn(trigger.event.at, format!("the event {event:?} does not start runs: {why}"));
    }
    for (patterns, of) in
        [(&trigger.branches, "branches"), (&trigger.tags, "tags"), (&trigger.paths, "paths")]
    {
        filters(patterns, &format!("on.{event}.{of}"), trigger.event.at, c);
    }
    let kinds: &[&str] = if event == "workflow_run" { &["completed", "requested"] } else { &[] };
    for kind in trigger.types.iter().filter(|kind| !kinds.is_empty() && !kinds.contains(&kind.value.as_str()))
    {
        let (kind_shown, kinds) = (cut(&kind.value), kinds.join(", "));
        c.warn(
            kind.at,
            format!("{event} with the type {kind_shown:?} does not start runs here. Supported: {kinds}"),
        );
    }
    if trigger.schedules.len() > limits::MAX_SCHEDULES {
        let found = trigger.schedules.len();
        c.unsupported(trigger.event.at, format!("{found} schedules, the limit is {}", limits::MAX_SCHEDULES));
    }
}

fn filters(patterns: &Patterns, of: &str, at: At, c: &mut Complaints) {
    if patterns.only.is_some() && patterns.ignored.is_some() {
        c.invalid(
            at,
            format!("{of} and {of}-ignore cannot be used together; exclude with ! patterns in {of}"),
        );
    }
    for list in [&patterns.only, &patterns.ignored].into_iter().flatten() {
        filter(list, of, at, c);
    }
}

fn filter(patterns: &[Located<String>], of: &str, at: At, c: &mut Complaints) {
    let at = patterns.first().map_or(at, |first| first.at);
    if patterns.len() > MAX_PATTERNS {
        c.unsupported(at, format!("{} patterns in {of}, the limit is {MAX_PATTERNS}", patterns.len()));
        return;
    }
    if let Some(long) = patterns.iter().find(|pattern| pattern.value.len() > MAX_BYTES) {
        let bytes = long.value.len();
        c.unsupported(long.at, format!("a pattern of {bytes} bytes in {of}, the limit is {MAX_BYTES}"));
        return;
    }
    if let Err(error) = Filter::new(patterns.iter().map(|pattern| pattern.value.as_str())) {
        c.invalid(at, error.to_string());
    }
}
