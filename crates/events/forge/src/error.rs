//! The reasons for rejecting a webhook.

/// Why a webhook was rejected. Nothing in it was used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WebhookError {
    /// The request has none of the headers that identify a forge.
    #[error(
        "no webhook headers: expected X-Forgejo-Event, X-Gitea-Event, X-Gogs-Event, X-GitHub-Event, X-Gitlab-Event, \
         X-Event-Key or webhook-id"
    )]
    UnknownForge,
    #[error("signature: {why}")]
    Unauthorized { why: &'static str },
    /// The signature is valid, but the payload is not.
    #[error("payload: {why}")]
    Malformed {
        /// What was found and what was expected.
        why: String,
    },
}

pub(crate) fn malformed(why: impl ToString) -> WebhookError {
    // Truncate the message, because the JSON parser quotes names and values of any length.
    WebhookError::Malformed { why: why.to_string().chars().take(1000).collect() }
}
