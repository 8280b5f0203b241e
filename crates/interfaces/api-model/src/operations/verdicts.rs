//! Declares the operation for a commit's verdict.

use crate::declaration::operation;
use crate::dto::VerdictView;

operation! {
    /// Get a commit's verdict
    ///
    /// The verdict sums up the commit's workflows. Deleting a run does not change it. Trials and runs in shadow do not
    /// count. A commit of which nothing is known has the gap `no_event`.
    GetVerdict: GET "/v1/verdicts/{repo}/{commit}" { repo: String, commit: String },
    access: Read,
    limited_tokens: true,
    public: true,
    tag: "runs",
    answer: VerdictView { 200 => "The verdict." },
    errors: [NotFound, Unavailable],
}
