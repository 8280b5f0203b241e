//! Builds the event that triggers a local run: from a file, as a manual dispatch, or as a push of `HEAD`.

use std::path::Path;

use client::workflow_run::checkout::Checkout;
use client::workflow_run::is_dispatch;
use domain::{Event, EventKind};
use git::check_ref;
use serde_json::{Map, Value, json};
use workflow::model::Workflow;

use crate::cli::{Failure, event_file};

/// The commit subject is truncated to this many characters for the run's title.
const MAX_TITLE_CHARS: usize = 200;

/// Builds the triggering event. `with_commit` fills in the commit later, once the working tree is committed.
pub fn event(
    file: Option<&Path>,
    inputs: &[(String, String)],
    checkout: &Checkout,
    model: Option<&Workflow>,
) -> Result<Event, Failure> {
    let mut event = match file {
        Some(file) => event_file::read(file)?.event,
        None if is_dispatch(inputs, model) => dispatch_event(inputs, checkout),
        None => Event::new(EventKind::Push),
    };
    if event.git_ref.is_empty() {
        event.git_ref = match event.kind {
            EventKind::PullRequest => format!("refs/pull/{}/head", pull_request_number(&event.payload)),
            EventKind::Schedule | EventKind::RepositoryDispatch | EventKind::WorkflowRun => {
                checkout.default.clone()
            }
            _ => checkout.git_ref.clone(),
        };
    }
    if !event.git_ref.starts_with("refs/") {
        event.git_ref = format!("refs/heads/{}", event.git_ref);
    }
    if event.kind == EventKind::PullRequest && event.base_ref.is_empty() {
        event.base_ref.clone_from(&checkout.default);
    }
    check_ref(&event.git_ref).map_err(|error| Failure::WrongInput { why: format!("its ref: {error}") })?;
    if event.sender.is_empty() {
        let user = ["USER", "LOGNAME"].into_iter().find_map(|name| std::env::var(name).ok());
        event.sender = user.filter(|user| !user.is_empty()).unwrap_or_else(|| "somebody".to_owned());
    }
    Ok(event)
}

/// Returns the pull request number from a forge's payload, or 1 if the payload has none.
fn pull_request_number(payload: &str) -> u64 {
    let payload: Value = serde_json::from_str(payload).unwrap_or_default();
    let explicit = [&payload["number"], &payload["pull_request"]["number"]];
    explicit.into_iter().find_map(Value::as_u64).unwrap_or(1)
}

fn dispatch_event(inputs: &[(String, String)], checkout: &Checkout) -> Event {
    let text = |(name, value): &(String, String)| (name.clone(), Value::String(value.clone()));
    let inputs: Map<_, _> = inputs.iter().map(text).collect();
    let payload = json!({ "inputs": inputs, "ref": checkout.git_ref, "workflow": checkout.workflow });
    Event { payload: payload.to_string(), ..Event::new(EventKind::WorkflowDispatch) }
}

/// Sets the event's commit and title, and generates a push payload if the event has no payload.
#[must_use]
pub fn with_commit(event: Event, checkout: &Checkout, commit: &str, message: &str) -> Event {
    let title = message.lines().next().unwrap_or_default().chars().take(MAX_TITLE_CHARS).collect();
    let payload = match event.payload.as_str() {
        "" => push_payload(&event, checkout, commit, message).to_string(),
        explicit => explicit.to_owned(),
    };
    Event { commit: commit.to_owned(), title, payload, ..event }
}

/// Builds a minimal forge-style push payload from the checkout.
fn push_payload(event: &Event, checkout: &Checkout, commit: &str, message: &str) -> Value {
    let branch = checkout.default.trim_start_matches("refs/heads/");
    let name = checkout.name.as_str();
    json!({
        "ref": event.git_ref,
        "before": checkout.head.as_deref().unwrap_or_default(),
        "after": commit,
        "head_commit": { "id": commit, "message": message },
        "pusher": { "name": event.sender },
        "sender": { "login": event.sender },
        "repository": {
            "name": name.rsplit('/').next().unwrap_or(name),
            "full_name": name,
            "default_branch": branch,
        },
    })
}
