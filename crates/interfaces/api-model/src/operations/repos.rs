//! Declares the operations for repositories.

use crate::declaration::operation;
use crate::declaration::parameters::{LIMIT, REPO_CURSOR};
use crate::dto;
use crate::dto::{PutRepoReply, RepoRemoved, RepoSwitch, RepoView, Visibility, WorkflowView};
use crate::page::Page;

operation! {
    /// List repositories by name, without secrets and credentials
    ListRepos: GET "/v1/repos",
    access: Read,
    limited_tokens: true,
    tag: "repositories",
    query: { limit: usize = LIMIT, cursor: String = REPO_CURSOR },
    answer: Page<RepoView> { 200 => "One page of repositories." },
}

operation! {
    /// Get a repository, without its secrets and credentials
    GetRepo: GET "/v1/repos/{repo}" { repo: String },
    access: Read,
    limited_tokens: true,
    public: true,
    tag: "repositories",
    answer: RepoView { 200 => "The repository." },
    errors: [NotFound],
}

operation! {
    /// List the workflows of the default branch
    ///
    /// The list is updated on each push to the default branch. If a repository named `NAME/workflows` is
    /// registered, this path refers to that repository instead, unless `NAME` is written with `%2F`.
    ListWorkflows: GET "/v1/repos/{repo}/workflows" { repo: String },
    access: Read,
    limited_tokens: true,
    public: true,
    tag: "repositories",
    answer: Page<WorkflowView> { 200 => "All workflows, with their schedules and inputs." },
    errors: [NotFound],
}

operation! {
    /// Register or change a repository
    PutRepo: PUT "/v1/repos/{repo}" { repo: String },
    access: Admin,
    tag: "repositories",
    body: dto::PutRepo,
    answer: PutRepoReply {
        201 => "The repository was registered.",
        200 if |put| put.existed => "The repository existed and was changed.",
    },
    errors: [Conflict],
}

operation! {
    /// Remove a repository; its runs are kept
    RemoveRepo: DELETE "/v1/repos/{repo}" { repo: String },
    access: Admin,
    tag: "repositories",
    answer: RepoRemoved { 200 => "The repository was removed." },
    errors: [NotFound],
}

operation! {
    /// Let anyone read a repository's runs, logs and artifacts, or stop that
    ///
    /// A repository that was enabled through a connection must be public in its forge. Only an administrator of the
    /// cluster can publish any other.
    PutVisibility: PUT "/v1/visibility/{repo}" { repo: String },
    access: Admin,
    limited_tokens: true,
    tag: "repositories",
    body: Visibility,
    answer: Visibility { 200 => "The setting applies from now on." },
    errors: [NotFound, Conflict],
}

operation! {
    /// Switch a repository, or one of its workflows, off or on
    ///
    /// What is off starts no runs, and keeps all that it has. Runs that have begun go on.
    SwitchRepo: PUT "/v1/switches/{repo}" { repo: String },
    access: Admin,
    limited_tokens: true,
    tag: "repositories",
    body: RepoSwitch,
    answer: RepoSwitch { 200 => "The setting applies from now on." },
    errors: [NotFound, Conflict],
}
