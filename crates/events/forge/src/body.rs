//! Extracts the JSON from a webhook's body, and holds helpers shared by the parsers of all forges.

use std::borrow::Cow;

use crate::error::malformed;
use crate::event::{Person, Repository};
use crate::json::{List, Object};
use crate::{ParsedEvent, WebhookError};

pub(crate) struct ParsedBody {
    pub repository: Repository,
    pub sender: Person,
    /// The events in the body. There is always at least one.
    pub events: Vec<ParsedEvent>,
}

/// Returns the JSON in a webhook's body. GitHub, Gitea, Forgejo and Gogs can be configured to send it in the
/// form field `payload`.
pub(crate) fn extract_json<'a>(content_type: &str, body: &'a [u8]) -> Result<Cow<'a, [u8]>, WebhookError> {
    const FORM: &str = "application/x-www-form-urlencoded";
    if !content_type.get(..FORM.len()).is_some_and(|kind| kind.eq_ignore_ascii_case(FORM)) {
        return Ok(Cow::Borrowed(body));
    }
    let payload = form_urlencoded::parse(body).find(|(key, _)| key == "payload");
    payload
        .map(|(_, value)| Cow::Owned(value.into_owned().into_bytes()))
        .ok_or_else(|| malformed("the form has no field payload"))
}

pub(crate) fn no_run(reason: impl Into<String>) -> ParsedEvent {
    ParsedEvent::NoRun(reason.into())
}

/// Returns the "no run" result for an event type that cannot trigger workflows.
pub(crate) fn unsupported_event(event: &str) -> ParsedEvent {
    no_run(format!("no workflow can run for the event {event:?}"))
}

/// Returns the "no run" result for a pull request event whose payload lacks the pull request.
pub(crate) fn no_pull_request(event: &str) -> ParsedEvent {
    no_run(format!("event {event:?} does not contain its pull request"))
}

/// Parses each ref of a push, in order. An invalid ref is skipped with a reason, so that it does not affect
/// the other refs. Fails only if the push has a single ref and that ref is invalid.
pub(crate) fn parse_each_ref<T: Default>(
    refs: List<Object<T>>,
    read: impl Fn(T) -> Result<ParsedEvent, WebhookError>,
) -> Result<Vec<ParsedEvent>, WebhookError> {
    let mut all: Vec<_> = refs.items.into_iter().map(|one| read(one.or_empty())).collect();
    if all.len() == 1 {
        return all.remove(0).map(|parsed| vec![parsed]);
    }
    if all.is_empty() {
        return Ok(vec![no_run("the push contains no refs")]);
    }
    if refs.is_truncated {
        all.push(Ok(no_run(format!("ignored all refs after the first {}", all.len()))));
    }
    Ok(all.into_iter().map(|one| one.unwrap_or_else(|why| no_run(why.to_string()))).collect())
}

/// Truncates untrusted text so that it can be quoted in an error message.
pub(crate) fn excerpt(text: &str) -> String {
    text.chars().take(80).collect()
}

/// JSON pointers to the sender, repository and owner ids in a payload that is not in GitHub's format. In each
/// list, the first pointer that resolves is used.
#[derive(Default)]
pub(crate) struct IdPointers {
    pub(crate) sender: &'static [&'static str],
    pub(crate) repository: &'static [&'static str],
    pub(crate) owner: &'static [&'static str],
}
