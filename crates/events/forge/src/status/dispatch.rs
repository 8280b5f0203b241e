//! Validates a commit status and passes it to the module of its forge.

use super::{Request, RequestError, Status, invalid_field};
use crate::refs::CommitId;

/// Validates a commit status and builds the HTTP request that sets it on the forge.
pub fn request(status: &Status<'_>) -> Result<Request, RequestError> {
    if CommitId::parse(status.commit).or_empty().is_empty() {
        return Err(invalid_field("commit", "40 or 64 hexadecimal digits"));
    }
    let web = |url: &str| url.starts_with("https://") || url.starts_with("http://");
    if !web(status.api_url) {
        return Err(invalid_field("api_url", "http:// or https://"));
    }
    if !web(status.target_url) {
        return Err(invalid_field("target_url", "http:// or https://"));
    }
    if status.token.is_empty() || !status.token.bytes().all(|b| b.is_ascii_graphic()) {
        return Err(invalid_field("token", "letters, digits and signs without spaces"));
    }
    if status.context.trim().is_empty() {
        return Err(invalid_field("context", "a name"));
    }
    let parts: Vec<&str> = status.repository.split('/').collect();
    if parts.len() < 2 || parts.iter().any(|part| ["", ".", ".."].contains(part)) {
        return Err(invalid_field("repository", "owner/name"));
    }
    status.forge.dialect().status_request(status)
}
