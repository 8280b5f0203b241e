//! Declares the operations for secrets.

use crate::declaration::operation;
use crate::declaration::parameters::{Parameter, any_text};
use crate::dto;
use crate::dto::{PutSecretReply, SecretNames, SecretRemoved};

const ENVIRONMENT: Parameter = any_text(
    "Select the secrets of this environment, which only its jobs get. Default: those of the repository.",
    "production",
);

operation! {
    /// List the names of a repository's secrets
    ListSecrets: GET "/v1/repos/{repo}/secrets" { repo: String },
    access: Admin,
    limited_tokens: true,
    tag: "repositories",
    query: { environment: String = ENVIRONMENT },
    answer: SecretNames { 200 => "The names. Values are never shown." },
    errors: [NotFound],
}

operation! {
    /// Store an encrypted secret for a repository's jobs
    PutSecret: PUT "/v1/repos/{repo}/secrets/{secret}" { repo: String, secret: String },
    access: Admin,
    limited_tokens: true,
    tag: "repositories",
    query: { environment: String = ENVIRONMENT },
    body: dto::PutSecret,
    answer: PutSecretReply {
        201 => "The secret was stored.",
        200 if |put| put.existed => "The secret existed and was replaced.",
    },
    errors: [NotFound, Conflict],
}

operation! {
    /// Remove a secret
    RemoveSecret: DELETE "/v1/repos/{repo}/secrets/{secret}" { repo: String, secret: String },
    access: Admin,
    limited_tokens: true,
    tag: "repositories",
    query: { environment: String = ENVIRONMENT },
    answer: SecretRemoved { 200 => "The secret was removed." },
    errors: [NotFound],
}
