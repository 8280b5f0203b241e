//! Decodes the body of a webhook to JSON. Also holds what the readers of all forges share.
//!
//! Must not depend on how a forge names its events.

use std::borrow::Cow;

use crate::event::{Person, Repository};
use crate::json::{List, Object};
use crate::{Rejected, What};

/// What a forge's reader found in a body.
pub(crate) struct Read {
    pub repository: Repository,
    pub sender: Person,
    /// Never empty.
    pub what: Vec<What>,
}

/// Returns the JSON of a body. GitHub, Gitea, Forgejo and Gogs can be configured to send it form-encoded.
pub(crate) fn json<'a>(content_type: &str, body: &'a [u8]) -> Result<Cow<'a, [u8]>, Rejected> {
    const FORM: &str = "application/x-www-form-urlencoded";
    if !content_type.get(..FORM.len()).is_some_and(|kind| kind.eq_ignore_ascii_case(FORM)) {
        return Ok(Cow::Borrowed(body));
    }
    let payload = form_urlencoded::parse(body).find(|(key, _)| key == "payload");
    payload
        .map(|(_, value)| Cow::Owned(value.into_owned().into_bytes()))
        .ok_or_else(|| malformed("the form has no field payload"))
}

pub(crate) fn malformed(why: impl ToString) -> Rejected {
    // The parser quotes names and values, however long they are.
    Rejected::Malformed { why: why.to_string().chars().take(1000).collect() }
}

pub(crate) fn no_run(reason: impl Into<String>) -> What {
    What::NoRun(reason.into())
}

/// The result for an event that workflow files cannot name.
pub(crate) fn not_asked_for(event: &str) -> What {
    no_run(format!("no workflow can run for the event {event:?}"))
}

/// The result for an event that should contain a pull request but does not.
pub(crate) fn no_pull_request(event: &str) -> What {
    no_run(format!("event {event:?} does not contain its pull request"))
}

/// Reads all refs of a push in order. An invalid ref among several must not affect the others. If it is the
/// only one, the webhook is rejected.
pub(crate) fn several<T: Default>(
    refs: List<Object<T>>,
    read: impl Fn(T) -> Result<What, Rejected>,
) -> Result<Vec<What>, Rejected> {
    let mut all: Vec<_> = refs.items.into_iter().map(|one| read(one.or_empty())).collect();
    if all.len() == 1 {
        return all.remove(0).map(|what| vec![what]);
    }
    if all.is_empty() {
        return Ok(vec![no_run("the push contains no refs")]);
    }
    if refs.cut {
        all.push(Ok(no_run(format!("ignored all refs after the first {}", all.len()))));
    }
    Ok(all.into_iter().map(|one| one.unwrap_or_else(|why| no_run(why.to_string()))).collect())
}

/// The beginning of a foreign text, for use in a message.
pub(crate) fn shown(text: &str) -> String {
    text.chars().take(80).collect()
}
