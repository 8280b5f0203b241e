//! Declares the operations for the repositories of a connected forge.

use crate::declaration::operation;
use crate::dto::{ForgeRepoView, RepoDisabled, RepoEnabled};
use crate::page::Page;

operation! {
    /// List the repositories of a forge that the caller can enable
    ///
    /// For a person, these are the repositories that they administer in the connection's organisations. An
    /// administrator of the cluster gets all repositories of these organisations.
    ListForgeRepos: GET "/v1/connections/{connection}/repos" { connection: String },
    access: Admin,
    limited_tokens: true,
    tag: "connections",
    answer: Page<ForgeRepoView> { 200 => "All of them, by name; `next` is null." },
    errors: [NotFound, Conflict],
}

operation! {
    /// Enable a repository of a forge
    ///
    /// Registers the repository under its name in the forge, creates its webhook and reads its workflows. The caller
    /// must administer it in the forge, or administer the cluster. For a repository that is enabled already, this
    /// creates the webhook again.
    EnableRepo: PUT "/v1/connections/{connection}/repos/{repo}" { connection: String, repo: String },
    access: Admin,
    limited_tokens: true,
    tag: "connections",
    answer: RepoEnabled {
        201 => "The repository was enabled.",
        200 if |put| put.existed => "The repository was registered before. It keeps its settings.",
    },
    errors: [NotFound, Conflict],
}

operation! {
    /// Disable a repository of a forge
    ///
    /// Removes its webhook, and lets it start no runs. It keeps its runs, secrets and all other settings. No rule enables
    /// it again.
    DisableRepo: DELETE "/v1/connections/{connection}/repos/{repo}" { connection: String, repo: String },
    access: Admin,
    limited_tokens: true,
    tag: "connections",
    answer: RepoDisabled { 200 => "The repository was disabled." },
    errors: [NotFound, Conflict],
}
