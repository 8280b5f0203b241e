//! Declares the operations for migrations.

use crate::declaration::operation;
use crate::dto::{self, MigrationView};

operation! {
    /// Show what it takes to move a repository here, and how its runs in shadow compare with the forge's own
    ///
    /// Changes nothing. The caller must be able to enable the repository. While a large repository is being fetched,
    /// the answer is 503.
    GetMigration: GET "/v1/connections/{connection}/migrations/{repo}" { connection: String, repo: String },
    access: Admin,
    limited_tokens: true,
    tag: "connections",
    answer: MigrationView { 200 => "The plan." },
    errors: [NotFound, Conflict],
}

operation! {
    /// Move a repository here, or run it in shadow
    ///
    /// Enables it, and copies the variables, environments and run numbers that the cluster lacks. It leaves the shadow
    /// only once the rules of its environments are copied. Can be repeated.
    PutMigration: PUT "/v1/connections/{connection}/migrations/{repo}" { connection: String, repo: String },
    access: Admin,
    limited_tokens: true,
    tag: "connections",
    body: dto::PutMigration,
    answer: MigrationView { 200 => "What was copied, and what is left to do." },
    errors: [NotFound, Conflict],
}
