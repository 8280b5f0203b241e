//! Decides whether a job of the base's workflow may run as a warm-up, without the jobs that it needs (docs/adr/0090).

use std::collections::BTreeSet;

use domain::{WarmUp, WarmUpWork};

use super::jobs::condition_holds;
use crate::diagnostic::Diagnostic;
use crate::expression::{Object, Value};
use crate::graph::UpstreamJobs;
use crate::model::{Concurrency, Dynamic, Job, Work, Workflow};

/// What a condition may ask that a warm-up cannot answer.
const UNKNOWN_VALUES: [&str; 5] =
    ["needs.", "github.event.", "github.actor", "github.head_ref", "github.ref"];
/// What gives each pull request or branch a concurrency group of its own.
const OWN_VALUES: [&str; 6] = [".ref", ".head_ref", ".workflow_ref", ".number", ".sha", ".run_id"];

/// Returns whether `key` is that of the wanted job, or of a matrix or call that contains it.
pub(super) fn leads_to(key: &str, wanted: &WarmUp) -> bool {
    wanted.job.strip_prefix(key).is_some_and(|rest| rest.is_empty() || rest.starts_with([' ', '/']))
}

/// Returns the job's contexts, in which the jobs that it needs have succeeded without outputs.
pub(super) fn admit(
    job: &Job,
    workflow: &Workflow,
    contexts: &Object,
    work: WarmUpWork,
) -> Result<Object, Diagnostic> {
    let no_outputs = Value::Object(Object::default().into());
    let result = Value::object([("result", Value::text("success")), ("outputs", no_outputs)]);
    let needs = Value::object(job.needs.iter().map(|need| (need.value.as_str(), result.clone())));
    let contexts = contexts.with([("needs", needs)]);
    let written = job.condition.as_ref().map_or("", |condition| condition.written.as_str());
    // A set-up only installs, so it may run where the condition is in doubt.
    let is_excused = work == WarmUpWork::Setup && mentions(written, &UNKNOWN_VALUES);
    let why = if !is_excused && !condition_holds(job, &UpstreamJobs::default(), &contexts)? {
        "the job's `if` is false"
    } else if work == WarmUpWork::Setup {
        return Ok(contexts);
    } else if workflow.concurrency.iter().chain(&job.concurrency).any(is_shared_by_refs) {
        "the job shares a concurrency group with other refs"
    } else if may_follow_deployment(job, workflow) {
        "the job needs one that has an environment or calls a workflow"
    } else {
        return Ok(contexts);
    };
    Err(job.id.at.invalid(why))
}

fn mentions(text: &str, words: &[&str]) -> bool {
    let text = text.to_ascii_lowercase();
    words.iter().any(|word| text.contains(word))
}

/// Such a group guards something outside, and a warm-up joins no group.
fn is_shared_by_refs(concurrency: &Concurrency) -> bool {
    !matches!(&concurrency.group.value, Dynamic::Computed(group) if mentions(group.text(), &OWN_VALUES))
}

fn may_follow_deployment(job: &Job, workflow: &Workflow) -> bool {
    let mut seen = BTreeSet::new();
    let mut open = Vec::from_iter(&job.needs);
    while let Some(need) = open.pop() {
        let Some(needed) = workflow.jobs.iter().find(|other| other.id.value == need.value) else { continue };
        if !matches!(&needed.work, Work::Steps(work) if work.environment.is_none()) {
            return true;
        }
        if seen.insert(&need.value) {
            open.extend(&needed.needs);
        }
    }
    false
}
