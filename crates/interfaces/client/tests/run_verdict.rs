//! Which results of a commit `troupe run watch` answers for.

use std::collections::BTreeSet;

use api_model::dto::{VerdictRunView, VerdictView, WorkflowResultView};
use client::internals::run_verdict::select_checks;

fn passed(number: u64, event: &str) -> WorkflowResultView {
    WorkflowResultView {
        event: event.to_owned(),
        state: "success".to_owned(),
        counts: event == "push",
        run: Some(VerdictRunView { id: number.to_string(), number, ..VerdictRunView::default() }),
        ..WorkflowResultView::default()
    }
}

fn chosen(verdict: &VerdictView, watched: &[&str]) -> Vec<u64> {
    let watched = BTreeSet::from_iter(watched.iter().map(ToString::to_string));
    select_checks(verdict, &watched).iter().map(|check| check.workflow.run.as_ref().unwrap().number).collect()
}

#[test]
fn schedule_and_its_followers_count_only_if_watched_or_alone() {
    let follower = |number, of: &str| WorkflowResultView {
        follows: Some(of.to_owned()),
        ..passed(number, "workflow_run")
    };
    let mut verdict = VerdictView {
        workflows: vec![passed(1, "push"), passed(2, "schedule")],
        followers: vec![follower(3, "1"), follower(4, "2"), follower(5, "3")],
        ..VerdictView::default()
    };
    assert_eq!(chosen(&verdict, &[]), [1, 3, 5]);
    assert_eq!(chosen(&verdict, &["2"]), [1, 2, 3, 4, 5]);
    verdict.workflows.remove(0);
    assert_eq!(chosen(&verdict, &[]), [2, 4]);
}

#[test]
fn skipped_workflow_counts_only_with_the_combined_status() {
    for (state, combined_status, count) in
        [("success", false, 0), ("success", true, 1), ("failure", false, 0), ("failure", true, 1)]
    {
        let skipped = WorkflowResultView {
            skipped: Some("paths".to_owned()),
            state: state.to_owned(),
            ..passed(1, "push")
        };
        let verdict = VerdictView { workflows: vec![skipped], combined_status, ..VerdictView::default() };
        assert_eq!(chosen(&verdict, &[]).len(), count, "{state} {combined_status}");
    }
}
