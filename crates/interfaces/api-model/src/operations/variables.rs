//! Declares the operations for variables.

use crate::declaration::operation;
use crate::declaration::parameters::{Parameter, any_text};
use crate::dto;
use crate::dto::{PutVariableReply, VariableList, VariableRemoved};

const ENVIRONMENT: Parameter = any_text(
    "Select the variables of this environment, which override those of the repository for its jobs. \
     Default: those of the repository.",
    "production",
);

operation! {
    /// List a repository's variables by name
    ListVariables: GET "/v1/repos/{repo}/variables" { repo: String },
    access: Read,
    limited_tokens: true,
    tag: "repositories",
    query: { environment: String = ENVIRONMENT },
    answer: VariableList { 200 => "All variables; `next` is null." },
    errors: [Forbidden, NotFound],
}

operation! {
    /// Store a variable for a repository's workflows
    PutVariable: PUT "/v1/repos/{repo}/variables/{variable}" { repo: String, variable: String },
    access: Admin,
    limited_tokens: true,
    tag: "repositories",
    query: { environment: String = ENVIRONMENT },
    body: dto::PutVariable,
    answer: PutVariableReply {
        201 => "The variable was stored.",
        200 if |put| put.existed => "The variable existed and was changed.",
    },
    errors: [NotFound, Conflict],
}

operation! {
    /// Remove a variable
    RemoveVariable: DELETE "/v1/repos/{repo}/variables/{variable}" { repo: String, variable: String },
    access: Admin,
    limited_tokens: true,
    tag: "repositories",
    query: { environment: String = ENVIRONMENT },
    answer: VariableRemoved { 200 => "The variable was removed." },
    errors: [NotFound, Conflict],
}
