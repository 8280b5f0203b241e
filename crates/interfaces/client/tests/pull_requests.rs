//! The exit code of `troupe pr checks`.

use api_model::dto::{VerdictView, WorkflowResultView};
use client::internals::pull_requests::exit_code;

#[test]
fn only_a_commit_whose_checks_have_all_passed_exits_with_0() {
    for (states, code) in
        [(&[][..], 8), (&["success"], 0), (&["success", "pending"], 8), (&["pending", "failure"], 1)]
    {
        let workflow = |state: &&str| WorkflowResultView {
            state: (*state).to_owned(),
            counts: true,
            ..Default::default()
        };
        let verdict = VerdictView { workflows: states.iter().map(workflow).collect(), ..Default::default() };
        assert_eq!(exit_code(&verdict), code, "{states:?}");
    }
}
