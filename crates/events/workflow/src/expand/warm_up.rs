//! Decides whether the set-up of a job of the base's workflow may run as a warm-up (docs/adr/0090).

use domain::{WarmUp, WarmUpWork};

use super::jobs::condition_holds;
use crate::diagnostic::Diagnostic;
use crate::expression::{Object, Value};
use crate::graph::UpstreamJobs;
use crate::model::Job;

/// What a condition may ask that a warm-up cannot answer.
const UNKNOWN_VALUES: [&str; 5] =
    ["needs.", "github.event.", "github.actor", "github.head_ref", "github.ref"];

/// Returns whether `key` is that of the wanted job, or of a matrix or call that contains it.
pub(super) fn leads_to(key: &str, wanted: &WarmUp) -> bool {
    wanted.job.strip_prefix(key).is_some_and(|rest| rest.is_empty() || rest.starts_with([' ', '/']))
}

/// Returns the job's contexts, in which the jobs that it needs have succeeded without outputs.
pub(super) fn admit(job: &Job, contexts: &Object, wanted: &WarmUp) -> Result<Object, Diagnostic> {
    // A cluster asks for these until it has agreed on release 0.7.
    if wanted.work != WarmUpWork::Setup {
        return Err(job.id.at.invalid("warm-ups of whole jobs no longer run"));
    }

    let no_outputs = Value::Object(Object::default().into());
    let result = Value::object([("result", Value::text("success")), ("outputs", no_outputs)]);
    let needs = Value::object(job.needs.iter().map(|need| (need.value.as_str(), result.clone())));
    let contexts = contexts.with([("needs", needs)]);
    let written = job.condition.as_ref().map_or("", |condition| condition.written.as_str());
    // A set-up only installs, so it may run where the condition is in doubt.
    if mentions(written, &UNKNOWN_VALUES) || condition_holds(job, &UpstreamJobs::default(), &contexts)? {
        return Ok(contexts);
    }
    Err(job.id.at.invalid("the job's `if` is false"))
}

fn mentions(text: &str, words: &[&str]) -> bool {
    let text = text.to_ascii_lowercase();
    words.iter().any(|word| text.contains(word))
}
