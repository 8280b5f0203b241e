//! Declares the operations for checking a repository's credentials.

use crate::declaration::operation;
use crate::dto::CredentialCheck;

operation! {
    /// Try a repository's credentials for fetching and for commit statuses
    ///
    /// Fetches nothing and sets no status. Errors also show in the repository's `contacts`.
    CheckCredentials: POST "/v1/credential-checks/{repo}" { repo: String },
    access: Admin,
    limited_tokens: true,
    tag: "repositories",
    answer: CredentialCheck { 200 => "The result, even if a server refused." },
    errors: [NotFound],
}
