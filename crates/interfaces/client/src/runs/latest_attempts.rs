//! Lists runs as gh does: each once, as its latest attempt, in the place of its first.

use crate::{Client, Failure, gh, output, run_view};
use api_model::dto::RunView;
use api_model::operations::run_list::ListRuns;
use api_model::page;

/// The API filters single attempts, so the status of the latest one is compared here.
const MAX_SEARCHED_RUNS: usize = 10_000;
const FIRST_PAGE_SIZE: usize = 100;

/// Returns up to `limit` runs that have gh's `status`. Leaves out trials, whose commits are not on the forge.
pub async fn fetch(
    client: &Client,
    mut request: ListRuns,
    status: Option<&str>,
    limit: usize,
) -> Result<Vec<RunView>, Failure> {
    if matches!(
        status,
        Some("queued" | "in_progress" | "waiting" | "action_required" | "requested" | "pending")
    ) {
        request.outcome = Some("open".to_owned());
    }
    request.limit = Some(FIRST_PAGE_SIZE);
    let mut found = Vec::new();
    let mut reruns = Vec::new();
    let mut searched = 0;
    loop {
        let page = client.get(&request).await?;
        searched += page.items.len();
        let is_last = page.next.is_none() || searched >= MAX_SEARCHED_RUNS.max(limit);
        let mut runs = fold(page.items, &mut reruns);
        if is_last {
            // Their first attempts have expired, or do not pass the filters.
            runs.append(&mut reruns);
        }
        for mut run in runs {
            // A list has neither a run's jobs nor its attempts.
            if run.outcome.is_none() || run.rerun_of.is_some() {
                run = run_view::fetch(client, client.parse_id(&run.id)?).await?;
            }
            if status.is_none_or(|status| gh::runs::has_status(&run, status)) {
                found.push(run);
            }
            if found.len() == limit {
                return Ok(found);
            }
        }
        if is_last {
            output::warn(
                page.next.map(|_| format!("searched only {searched} runs; for older ones, add --created")),
            );
            return Ok(found);
        }
        request = ListRuns { cursor: page.next, limit: Some(page::MAX_LIMIT), ..request };
    }
}

/// Takes runs newest first. A latest attempt stays in `reruns` until its first attempt comes.
fn fold(runs: Vec<RunView>, reruns: &mut Vec<RunView>) -> Vec<RunView> {
    let mut folded = Vec::new();
    for run in runs.into_iter().filter(|run| !run.trial) {
        // A rollback is no attempt of the run that it repeats.
        if run.rollback.is_some() {
            folded.push(run);
            continue;
        }
        let latest = reruns.iter().position(|rerun| rerun.github_run_id == run.github_run_id);
        let is_rerun = run.rerun_of.is_some() && run.github_run_id.is_some();
        match (latest, is_rerun) {
            (Some(_), true) => {}
            (Some(at), false) => folded.push(reruns.remove(at)),
            (None, true) => reruns.push(run),
            (None, false) => folded.push(run),
        }
    }
    folded
}
