//! Computes what the token of a job may do.

use crate::expression::{Object, Value};
use crate::model::{Job, Level, Permissions, Workflow};

/// The name in a job's contexts. Expressions cannot use it.
pub(super) const PERMISSIONS: &str = "permissions";

/// The level of each permission. `contexts` has those of the job that called the workflow, and a called workflow
/// cannot have more. None if no file says any.
pub(super) fn effective_levels(
    job: &Job,
    workflow: &Workflow,
    contexts: &Object,
    is_called: bool,
) -> Option<Value> {
    let of_caller = contexts.get(PERMISSIONS);
    let Some(own) = job.permissions.as_ref().or(workflow.permissions.as_ref()) else {
        return of_caller.cloned();
    };
    let limited = Permissions::restricted_default();
    let max = |name: &str| match of_caller.map(|levels| crate::contexts::text_at(levels, &[name])).as_deref()
    {
        None if is_called => limited.level(name),
        None | Some("write") => Level::Write,
        Some("read") => Level::Read,
        Some(_) => Level::None,
    };
    let levels = own.levels().into_iter().map(|(name, level)| (name, level.min(max(name))));
    let levels = levels.filter(|(_, level)| *level > Level::None);
    Some(Value::object(levels.map(|(name, level)| (name, Value::text(level.as_str())))))
}
