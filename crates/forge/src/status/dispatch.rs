//! Validates a commit status and passes it to the module of its forge.

use super::{Request, Status, Unsendable, field};
use crate::refs::CommitId;
use crate::{Forge, bitbucket, gitea, github, gitlab, stash};

/// Builds the request for a status.
pub fn request(status: &Status<'_>) -> Result<Request, Unsendable> {
    if CommitId::read(status.commit).or_empty().is_empty() {
        return Err(field("commit", "40 or 64 hexadecimal digits"));
    }
    let web = |url: &str| url.starts_with("https://") || url.starts_with("http://");
    if !web(status.api_url) {
        return Err(field("api_url", "http:// or https://"));
    }
    if !web(status.target_url) {
        return Err(field("target_url", "http:// or https://"));
    }
    if status.token.is_empty() || !status.token.bytes().all(|b| b.is_ascii_graphic()) {
        return Err(field("token", "letters, digits and signs without spaces"));
    }
    if status.context.trim().is_empty() {
        return Err(field("context", "a name"));
    }
    let parts: Vec<&str> = status.repository.split('/').collect();
    if parts.len() < 2 || parts.iter().any(|part| ["", ".", ".."].contains(part)) {
        return Err(field("repository", "owner/name"));
    }
    match status.forge {
        Forge::GitHub => Ok(github::status(status)),
        Forge::Gitea | Forge::Forgejo => Ok(gitea::status(status)),
        Forge::GitLab => Ok(gitlab::status(status)),
        Forge::Bitbucket => Ok(bitbucket::status(status)),
        Forge::BitbucketDataCenter => stash::status(status),
        forge @ (Forge::Gogs | Forge::Generic) => Err(Unsendable::NoStatuses { forge }),
    }
}
