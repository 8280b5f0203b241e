//! Computes the permissions of a job's token.

use crate::expression::{Object, Value};
use crate::model::{Job, Level, Permissions, Workflow};

/// The key under which a job's stored contexts hold its permissions. Expressions cannot access it.
pub(super) const PERMISSIONS: &str = "permissions";

/// Returns the job's level for each permission, or None if no workflow file sets any. In a called workflow,
/// the levels are limited to the calling job's levels, which are read from `contexts`.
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
