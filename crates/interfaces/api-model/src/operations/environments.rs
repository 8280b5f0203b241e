//! Declares the operations for environments.

use crate::declaration::operation;
use crate::dto;
use crate::dto::{EnvironmentRemoved, EnvironmentView, PutEnvironmentReply};
use crate::page::Page;

operation! {
    /// List a repository's environments by name
    ListEnvironments: GET "/v1/repos/{repo}/environments" { repo: String },
    access: Read,
    limited_tokens: true,
    tag: "repositories",
    answer: Page<EnvironmentView> { 200 => "All environments; `next` is null." },
    errors: [Forbidden, NotFound],
}

operation! {
    /// Register or change an environment of a repository
    PutEnvironment: PUT "/v1/repos/{repo}/environments/{environment}" { repo: String, environment: String },
    access: Admin,
    limited_tokens: true,
    tag: "repositories",
    body: dto::PutEnvironment,
    answer: PutEnvironmentReply {
        201 => "The environment was registered.",
        200 if |put| put.existed => "The environment existed and was changed.",
    },
    errors: [NotFound, Conflict],
}

operation! {
    /// Remove an environment and its secrets
    ///
    /// If it has rules, its jobs that have not started fail.
    RemoveEnvironment: DELETE "/v1/repos/{repo}/environments/{environment}" { repo: String, environment: String },
    access: Admin,
    limited_tokens: true,
    tag: "repositories",
    answer: EnvironmentRemoved { 200 => "The environment was removed." },
    errors: [NotFound],
}
