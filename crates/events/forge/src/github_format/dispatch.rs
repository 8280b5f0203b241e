//! Parses the events that GitHub sends to an App when somebody dispatches a workflow or an event there.

use domain::EventKind;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::activity::{Activity, BuildTarget};
use crate::body::no_run;
use crate::json::{self, Text};
use crate::{ParsedEvent, WebhookError, refs};

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Dispatch {
    action: Text,
    client_payload: Option<Map<String, Value>>,
    workflow: Text,
    #[serde(rename = "ref")]
    git_ref: Text,
    inputs: Option<Map<String, Value>>,
}

pub(crate) fn parse_repository_dispatch(json: &[u8]) -> Result<ParsedEvent, WebhookError> {
    let Dispatch { action, client_payload, .. } = json::read(json)?;
    let activity = Activity::new(EventKind::RepositoryDispatch, &action, &action);
    Ok(activity.with_details(json!({ "client_payload": client_payload })).into_parsed())
}

pub(crate) fn parse_workflow_dispatch(json: &[u8]) -> Result<ParsedEvent, WebhookError> {
    let Dispatch { workflow, git_ref, inputs, .. } = json::read(json)?;
    // The ref of a pull request would run a stranger's workflow with the repository's secrets.
    let name = ["refs/heads/", "refs/tags/"].iter().find_map(|prefix| git_ref.strip_prefix(prefix));
    if workflow.is_empty() || name.is_none_or(|name| refs::check_branch_name(name).is_err()) {
        return Ok(no_run("the dispatch names no workflow of a branch or a tag"));
    }
    let details = json!({ "workflow": &*workflow, "ref": &*git_ref, "inputs": inputs.unwrap_or_default() });
    let target = BuildTarget::Ref { git_ref: git_ref.into_string(), commit: String::new() };
    Ok(Activity::new(EventKind::WorkflowDispatch, "", "")
        .with_details(details)
        .with_target(target)
        .into_parsed())
}
