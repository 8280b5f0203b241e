//! Declares the operations for failures and test results.

use crate::declaration::operation;
use crate::dto::{FailureView, RepoTestsView};

operation! {
    /// Find out why an attempt has failed
    ///
    /// Reads its test reports, and the log of the step that failed. A test runner's result line ranks above a compiler's error, and that above
    /// a line that only looks like one. What the step also printed when it last succeeded does not count.
    GetFailure: GET "/v1/attempts/{job}/{number}/failure" { job: String, number: u16 },
    access: Read,
    limited_tokens: true,
    public: true,
    tag: "jobs",
    answer: FailureView { 200 => "The step, its failed tests, and the lines that explain the failure." },
    errors: [NotFound, OutputUnavailable],
}

operation! {
    /// Get the flakiest and slowest tests of a repository, and the times of its workflows
    GetRepoTests: GET "/v1/tests/{repo}" { repo: String },
    access: Read,
    limited_tokens: true,
    public: true,
    tag: "repositories",
    answer: RepoTestsView { 200 => "What the repository's last 500 runs show." },
    errors: [NotFound],
}
