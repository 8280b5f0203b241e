//! Reads an event file: either a forge's push or pull request payload, or a short hand-written JSON object.

use std::path::Path;

use domain::{Event, EventKind};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{Failure, input};

#[derive(Debug)]
pub struct EventFile {
    /// The parsed event. Its `git_ref` is empty if the file gives no ref.
    pub event: Event,
    /// The changed paths, if the file lists them.
    pub changed: Option<Vec<String>>,
}

/// Reads and parses an event file. The path `-` means stdin.
pub fn read(path: &Path) -> Result<EventFile, Failure> {
    parse(&input::read_bytes(path)?).map_err(|error| input::invalid_file(path, error))
}

/// The fields that are read from either a forge's payload or a hand-written event file.
#[derive(Debug, Default, Deserialize)]
struct File {
    event: Option<String>,
    #[serde(rename = "ref")]
    git_ref: Option<String>,
    sha: Option<String>,
    before: Option<String>,
    after: Option<String>,
    actor: Option<String>,
    base_ref: Option<String>,
    changed: Option<Vec<String>>,
    payload: Option<Map<String, Value>>,
    pull_request: Option<Value>,
}

#[derive(Debug, thiserror::Error)]
#[doc(hidden)]
pub enum EventFileError {
    #[error(transparent)]
    NotText(#[from] common::encoding::EncodingError),
    #[error("expected a JSON object: {0}")]
    NotJson(serde_json::Error),
    #[error(transparent)]
    Field(serde_json::Error),
    #[error("event: {name:?} is not one of {}", Vec::from_iter(kinds().map(|kind| kind.as_str())).join(", "))]
    UnknownEvent { name: String },
}

/// Returns the kinds of events that can start a workflow.
fn kinds() -> impl Iterator<Item = &'static EventKind> {
    EventKind::ALL.iter().filter(|kind| **kind != EventKind::AdHoc)
}

#[doc(hidden)]
pub fn parse(bytes: &[u8]) -> Result<EventFile, EventFileError> {
    let text = common::encoding::decode(bytes)?;
    let whole: Value = serde_json::from_str(&text).map_err(EventFileError::NotJson)?;
    let fields: File = serde_json::from_value(whole.clone()).map_err(EventFileError::Field)?;
    let name = fields.event.clone().unwrap_or_else(|| {
        let default = if fields.pull_request.is_some() { EventKind::PullRequest } else { EventKind::Push };
        default.as_str().to_owned()
    });
    let kind = *kinds().find(|kind| kind.as_str() == name).ok_or(EventFileError::UnknownEvent { name })?;
    let is_forge_payload = fields.event.is_none();
    let payload = match fields.payload {
        Some(payload) => Value::Object(payload),
        None if is_forge_payload => whole.clone(),
        None => json!({}),
    };
    let text_at = |path: &str| whole.pointer(path).and_then(Value::as_str).map(str::to_owned);
    let full_ref = |branch: Option<String>| {
        branch.map(|branch| match branch.starts_with("refs/") {
            true => branch,
            false => format!("refs/heads/{branch}"),
        })
    };
    let event = Event {
        title: payload.pointer("/workflow_run/name").and_then(Value::as_str).unwrap_or_default().to_owned(),
        git_ref: fields.git_ref.unwrap_or_default(),
        commit: fields.sha.or(fields.after).or_else(|| text_at("/pull_request/head/sha")).unwrap_or_default(),
        before: fields.before.unwrap_or_default(),
        sender: fields.actor.or_else(|| text_at("/sender/login")).unwrap_or_default(),
        base_ref: full_ref(fields.base_ref.or_else(|| text_at("/pull_request/base/ref"))).unwrap_or_default(),
        payload: payload.to_string(),
        ..Event::new(kind)
    };
    Ok(EventFile { event, changed: fields.changed })
}
