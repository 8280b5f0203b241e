//! Completes the payloads of events that Troupe creates itself, such as dispatches and schedules.

use domain::limits::MAX_PAYLOAD_BYTES;
use domain::{Event, EventKind};
use serde_json::{Map, Value, json};
use workflow::contexts::RunFacts;

/// Returns the payload with its `ref` field, if there is one, replaced by the full ref name.
pub(super) fn with_ref(payload: &str, git_ref: &str) -> String {
    match serde_json::from_str::<Value>(payload) {
        Ok(mut payload) if payload.get("ref").is_some() => {
            payload["ref"] = git_ref.into();
            payload.to_string()
        }
        _ => payload.to_owned(),
    }
}

/// Returns the payload of a push that a comparison of refs has found.
pub(super) fn of_found_push(event: &Event) -> Option<Value> {
    let payload: Value =
        serde_json::from_str(&event.payload).ok().filter(|_| event.kind == EventKind::Push)?;
    (payload["found"] == true).then_some(payload)
}

/// Adds the `repository` field, which every GitHub event has. Returns None if the payload already has the
/// field or would become too large.
pub(super) fn with_repository(payload: &str, facts: &RunFacts, default_ref: &str) -> Option<String> {
    let mut payload: Map<_, _> =
        if payload.is_empty() { Map::new() } else { serde_json::from_str(payload).ok()? };
    let (owner, name) = facts.repository.rsplit_once('/').unwrap_or(("", &facts.repository));
    let mut repository = json!({
        "name": name,
        "full_name": facts.repository,
        "owner": { "login": owner },
        "default_branch": default_ref.strip_prefix("refs/heads/").unwrap_or(default_ref),
    });
    if !facts.urls.server.is_empty() {
        repository["html_url"] = format!("{}/{}", facts.urls.server, facts.repository).into();
    }
    let is_new = payload.insert("repository".to_owned(), repository).is_none();
    Some(Value::Object(payload).to_string()).filter(|text| is_new && text.len() <= MAX_PAYLOAD_BYTES)
}

/// Returns the first commit id found at any of the payload `paths`. Accepts ids as short as Bitbucket's 12
/// digits.
pub(super) fn commit_at(payload: &workflow::expression::Value, paths: &[&[&str]]) -> Option<String> {
    let mut values = paths.iter().map(|path| workflow::contexts::text_at(payload, path));
    values.find(|id| (12..=64).contains(&id.len()) && id.bytes().all(|b| b.is_ascii_hexdigit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repository_is_added_once() -> Result<(), serde_json::Error> {
        let facts = RunFacts { repository: "team/app".to_owned(), ..RunFacts::default() };
        let added =
            with_repository(r#"{"schedule":"* * * * *"}"#, &facts, "refs/heads/main").unwrap_or_default();
        let repository = json!({ "name": "app", "full_name": "team/app", "owner": { "login": "team" }, "default_branch": "main" });
        assert_eq!(
            serde_json::from_str::<Value>(&added)?,
            json!({ "schedule": "* * * * *", "repository": repository })
        );
        assert_eq!(with_repository(&added, &facts, "refs/heads/other"), None);
        Ok(())
    }
}
