//! Computes the `cache-mode` of a job.

use domain::CacheMode;

use crate::contexts::CACHE_MODE;
use crate::expression::{Object, Value};
use crate::model::{Job, Workflow};

/// `contexts` has the mode of the job that called the workflow, and a called workflow cannot have more. None if no file
/// states one.
pub(super) fn effective_mode(job: &Job, workflow: &Workflow, contexts: &Object) -> Option<Value> {
    let of_caller = contexts.get(CACHE_MODE).and_then(|mode| CacheMode::from_name(&mode.as_text()));
    let own = job.cache_mode.as_ref().or(workflow.cache_mode.as_ref()).map(|mode| mode.value);
    let mode = own.into_iter().chain(of_caller).reduce(CacheMode::intersect)?;
    Some(Value::text(mode.as_str()))
}
