//! Reads GitHub's stacks of pull requests. Workflows start as if each pull request targeted the stack's *trunk*, which
//! is the base of the lowest one.

use domain::{Event, EventKind};

use crate::contexts;
use crate::expression::Value;

/// Returns the full ref of the trunk, if the event's pull request is in a stack and has another base.
#[must_use]
pub fn trunk(event: &Event, payload: &Value) -> Option<String> {
    // The event `stacked` also has the stack beside the pull request.
    let places = [&["pull_request", "stack", "base", "ref"][..], &["stack", "base", "ref"]];
    let name =
        places.into_iter().map(|path| contexts::text_at(payload, path)).find(|name| !name.is_empty())?;
    Some(format!("refs/heads/{name}")).filter(|trunk| *trunk != event.base_ref)
}

/// Returns whether a pull request has joined a stack, and so may match filters that it did not match before.
#[must_use]
pub fn gets_trunk(event: &Event, payload: &Value) -> bool {
    event.kind == EventKind::PullRequest
        && contexts::text_at(payload, &["action"]) == "stacked"
        && trunk(event, payload).is_some()
}
