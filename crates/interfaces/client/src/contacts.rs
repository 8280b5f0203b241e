//! Formats a repository's last webhook, fetch and commit status.

use super::{table, times};
use api_model::dto::ContactView;

/// Formats a contact as `ok 2 minutes ago` or `failed just now`.
pub fn state(contact: &ContactView) -> String {
    let result = if contact.error.is_some() { "failed" } else { "ok" };
    format!("{result} {}", times::relative(Some(contact.at)))
}

/// Like [`state`], followed by the error if there is one.
pub fn state_with_error(contact: &ContactView) -> String {
    let error = contact.error.as_deref().map(|why| format!(": {}", table::one_line(why)));
    state(contact) + &error.unwrap_or_default()
}

/// Formats a contact as a line of its own. `kind` is a name from `Contacts::all`.
pub fn describe(repo: &str, kind: &str, contact: &ContactView) -> String {
    format!("last {kind} of {repo}: {}", state_with_error(contact))
}
