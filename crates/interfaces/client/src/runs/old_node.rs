//! Derives a commit's verdict from its runs, for a node of a release before 0.5. A deleted run does not count there.

use std::collections::BTreeSet;

use crate::{Client, Failure, resolve, run_view};
use api_model::dto::{RunView, VerdictRunView, VerdictView, WorkflowResultView};
use api_model::operations::deliveries::ListDeliveries;
use api_model::operations::run_list::ListRuns;

/// How many of a repository's newest deliveries and followers are searched.
const MAX_SEARCHED: usize = 100;

/// `runs` are those of the commit, newest first. Fills in only what `troupe run watch` reads.
pub(super) async fn derive_verdict(
    client: &Client,
    repo: String,
    commit: &str,
    runs: &[RunView],
) -> Result<VerdictView, Failure> {
    // Deliveries come first, so that one which is expanded meanwhile shows as a follower.
    let request =
        ListDeliveries { repo: Some(repo.clone()), limit: Some(MAX_SEARCHED), ..ListDeliveries::default() };
    // An early release, or a token that may read only runs, cannot tell.
    let pending_delivery = client.get(&request).await.is_ok_and(|page| {
        page.items
            .iter()
            .any(|one| one.state != "expanded" && (one.commit == commit || one.event == "workflow_run"))
    });
    let filter =
        ListRuns { repo: Some(repo.clone()), event: Some("workflow_run".to_owned()), ..ListRuns::default() };
    let followers = resolve::find_runs(client, &filter, MAX_SEARCHED).await?;
    Ok(VerdictView {
        workflows: newest_results(&repo, runs),
        followers: newest_results(&repo, &followers),
        pending_delivery,
        repo,
        ..VerdictView::default()
    })
}

/// Keeps the newest run for each workflow, event, ref and cause. Returns the oldest first.
fn newest_results(repo: &str, newest_first: &[RunView]) -> Vec<WorkflowResultView> {
    let mut seen = BTreeSet::new();
    let mut results = Vec::new();
    for run in newest_first.iter().filter(|run| !run.shadow && run.repo.as_deref() == Some(repo)) {
        if seen.insert((&run.path, &run.event, &run.git_ref, &run.follows)) {
            results.push(result_of_run(run));
        }
    }
    results.reverse();
    results
}

fn result_of_run(run: &RunView) -> WorkflowResultView {
    let state = match run.outcome.as_deref() {
        None => "pending",
        Some(_) if run_view::has_failed(run) => "failure",
        Some(_) => "success",
    };
    WorkflowResultView {
        path: run.path.clone(),
        name: run.name.clone(),
        event: run.event.clone(),
        git_ref: run.git_ref.clone(),
        state: state.to_owned(),
        counts: matches!(run.event.as_str(), "push" | "pull_request"),
        open: run.outcome.is_none(),
        run: Some(VerdictRunView {
            id: run.id.clone(),
            number: run.number,
            outcome: run.outcome.clone(),
            ..VerdictRunView::default()
        }),
        follows: run.follows.clone(),
        ..WorkflowResultView::default()
    }
}
