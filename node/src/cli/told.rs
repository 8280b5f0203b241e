//! Reads an event from a file: a forge's payload of a push or pull request, or a few fields written by hand.
//!
//! Must not depend on what is done with the event.

use std::path::Path;

use domain::{Event, EventKind};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::Failure;
use super::submit::bytes_of;
use super::text;

/// What the file says.
#[derive(Debug)]
pub struct Told {
    /// Its ref is empty if the file names none.
    pub event: Event,
    /// The changed paths, if the file lists them.
    pub changed: Option<Vec<String>>,
}

/// Reads a file; `-` is the standard input.
pub fn read(path: &Path) -> Result<Told, Failure> {
    parse(&bytes_of(path)?).map_err(|why| {
        let source = std::io::Error::new(std::io::ErrorKind::InvalidData, why);
        Failure::Input { path: path.to_owned(), source }
    })
}

/// The fields of both forms.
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

fn parse(bytes: &[u8]) -> Result<Told, String> {
    let whole: Value = serde_json::from_str(&text::decoded(bytes)?)
        .map_err(|error| format!("expected a JSON object: {error}"))?;
    let told: File = serde_json::from_value(whole.clone()).map_err(|error| error.to_string())?;
    let kinds = || EventKind::ALL.iter().filter(|kind| **kind != EventKind::AdHoc);
    let name = told.event.clone().unwrap_or_else(|| {
        let default = if told.pull_request.is_some() { EventKind::PullRequest } else { EventKind::Push };
        default.as_str().to_owned()
    });
    let kind = *kinds().find(|kind| kind.as_str() == name).ok_or_else(|| {
        let known: Vec<_> = kinds().map(|kind| kind.as_str()).collect();
        format!("event: {name:?} is not one of {}", known.join(", "))
    })?;
    let of_forge = told.event.is_none();
    let payload = match told.payload {
        Some(payload) => Value::Object(payload),
        None if of_forge => whole.clone(),
        None => json!({}),
    };
    let deep = |path: &str| whole.pointer(path).and_then(Value::as_str).map(str::to_owned);
    let heads = |branch: Option<String>| {
        branch.map(|branch| match branch.starts_with("refs/") {
            true => branch,
            false => format!("refs/heads/{branch}"),
        })
    };
    let event = Event {
        title: payload.pointer("/workflow_run/name").and_then(Value::as_str).unwrap_or_default().to_owned(),
        git_ref: told.git_ref.unwrap_or_default(),
        commit: told.sha.or(told.after).or_else(|| deep("/pull_request/head/sha")).unwrap_or_default(),
        before: told.before.unwrap_or_default(),
        sender: told.actor.or_else(|| deep("/sender/login")).unwrap_or_default(),
        base_ref: heads(told.base_ref.or_else(|| deep("/pull_request/base/ref"))).unwrap_or_default(),
        payload: payload.to_string(),
        ..Event::of(kind)
    };
    Ok(Told { event, changed: told.changed })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forges_payload_and_a_few_fields_tell_of_the_same() {
        let forge =
            r#"{"ref": "refs/heads/x", "before": "aa", "after": "bb", "sender": {"login": "me"}, "more": 1}"#;
        let fields = r#"{"event": "push", "ref": "refs/heads/x", "before": "aa", "sha": "bb", "actor": "me", "changed": ["y"]}"#;
        let (forge, fields) = (parse(forge.as_bytes()).unwrap(), parse(fields.as_bytes()).unwrap());
        assert_eq!(fields.event.payload, "{}", "only a forge's payload is the event's own");
        assert_eq!(Event { payload: "{}".to_owned(), ..forge.event.clone() }, fields.event);
        assert!(forge.event.payload.contains("more"));
        assert_eq!((forge.changed, fields.changed), (None, Some(vec!["y".to_owned()])));
        assert_eq!(fields.event.before, "aa");
        let marked = parse("\u{feff}{\"ref\": \"refs/heads/x\"}".as_bytes()).unwrap();
        assert_eq!(marked.event.git_ref, "refs/heads/x");
        let unknown = parse(b"{\"event\": \"x\"}").unwrap_err();
        assert!(unknown.contains("\"x\" is not one of push"), "{unknown}");
    }
}
