//! Waiting until the cluster builds the commit that is checked out.

use api_model::dto::{VerdictView, WorkflowResultView};
use client::internals::run_head::{CommitReport, is_push_missing, is_unbuilt};

#[test]
fn finished_run_of_another_branch_does_not_end_the_wait() {
    let result = WorkflowResultView { git_ref: "refs/heads/a".to_owned(), ..WorkflowResultView::default() };
    let verdict = VerdictView { workflows: vec![result], ..VerdictView::default() };
    let found = CommitReport { verdicts: vec![verdict], ..CommitReport::default() };
    let waits =
        [Some("refs/heads/a"), Some("refs/heads/b"), None].map(|branch| is_push_missing(&found, branch));
    assert_eq!(waits, [false, true, false]);
    assert!(is_unbuilt(&CommitReport::default()));
}
