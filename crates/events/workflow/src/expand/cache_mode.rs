//! Computes the `cache-mode` of a job.

use domain::CacheMode;

use crate::contexts::CACHE_MODE;
use crate::expression::{Object, Value};
use crate::model::{Job, Workflow};

/// Returns the job's cache mode, or None if no workflow file sets one. In a called workflow, the mode is
/// limited to the calling job's mode, which is read from `contexts`.
pub(super) fn effective_mode(job: &Job, workflow: &Workflow, contexts: &Object) -> Option<Value> {
    let of_caller = contexts.get(CACHE_MODE).and_then(|mode| CacheMode::from_name(&mode.as_text()));
    let own = job.cache_mode.as_ref().or(workflow.cache_mode.as_ref()).map(|mode| mode.value);
    let mode = own.into_iter().chain(of_caller).reduce(CacheMode::intersect)?;
    Some(Value::text(mode.as_str()))
}
