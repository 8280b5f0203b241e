//! Watches several runs one after another, and sums them up in one exit code.

use std::time::{Duration, Instant};

use super::head::{self, POLL_INTERVAL};
use crate::{Client, Failure, output, resolve, run_view, table, watch};
use api_model::dto::RunView;
use api_model::operations::deliveries::ListDeliveries;
use api_model::operations::run_list::ListRuns;
use api_model::page;

/// How many of the repository's last deliveries and following runs are searched.
const RECENT: usize = 100;

/// Returns exit code 1 unless all runs succeed.
pub async fn watch_delivery(client: &Client, runs: &[RunView], json: bool) -> Result<u8, Failure> {
    let mut finished = Vec::new();
    watch_each(client, runs, &mut finished, json).await?;
    Ok(conclude(&finished, |run| run.outcome.as_deref() == Some("succeeded")))
}

/// Also watches the runs that begin meanwhile. Returns exit code 1 if the last run of some work has not passed.
pub async fn watch_commit(client: &Client, wait: Duration, json: bool) -> Result<u8, Failure> {
    let (mut runs, mut finished) = (head::find_runs(client, wait).await?, Vec::new());
    while !runs.is_empty() {
        watch_each(client, &runs, &mut finished, json).await?;
        runs = later_runs(client, &finished, wait).await?;
    }
    finished.reverse();
    let mut last = head::newest_of_each_work(finished);
    last.reverse();
    Ok(conclude(&last, |run| match run.outcome.as_deref() {
        Some("succeeded") => true,
        Some("skipped") => run.unserved_jobs == 0,
        _ => false,
    }))
}

async fn watch_each(
    client: &Client,
    runs: &[RunView],
    finished: &mut Vec<RunView>,
    json: bool,
) -> Result<(), Failure> {
    let count = finished.len() + runs.len();
    for run in runs {
        output::notice(&table::sanitize(&format!(
            "run {} of {count}: {}",
            finished.len() + 1,
            run_view::summary(run)
        )));
        finished.push(watch::follow(client, client.parse_id(&run.id)?, json).await?);
    }
    Ok(())
}

/// Returns the commit's newer runs and the runs that follow watched ones, unless they were watched already.
async fn later_runs(client: &Client, watched: &[RunView], wait: Duration) -> Result<Vec<RunView>, Failure> {
    let Some(first) = watched.first() else { return Ok(Vec::new()) };
    let began = Instant::now();
    while has_pending_delivery(client, first).await {
        if began.elapsed() >= wait {
            output::warn(["an event that may start more runs still waits; to see why: troupe delivery list"]);
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let of_commit = ListRuns { commit: Some(first.commit.clone()), ..ListRuns::default() };
    let mut runs = resolve::find_runs(client, &of_commit, page::MAX_LIMIT).await?;
    runs.retain(|run| {
        run.created_at >= first.created_at
            && matches!(run.event.as_str(), "push" | "pull_request")
            && !run.trial
    });
    // Such a run has the default branch's commit, whichever run it follows.
    let following =
        ListRuns { repo: first.repo.clone(), event: Some("workflow_run".to_owned()), ..ListRuns::default() };
    let following = resolve::find_runs(client, &following, RECENT).await?;
    runs.extend(
        following
            .into_iter()
            .filter(|run| watched.iter().any(|cause| run.follows.as_ref() == Some(&cause.id))),
    );
    let mut runs = head::newest_of_each_work(runs);
    runs.retain(|run| watched.iter().all(|other| other.id != run.id));
    runs.reverse();
    Ok(runs)
}

/// An older node, or a token that may read only runs, cannot tell.
async fn has_pending_delivery(client: &Client, run: &RunView) -> bool {
    let request = ListDeliveries { repo: run.repo.clone(), limit: Some(RECENT), ..ListDeliveries::default() };
    let recent = client.get(&request).await.map(|page| page.items).unwrap_or_default();
    recent
        .iter()
        .any(|one| one.state != "expanded" && (one.commit == run.commit || one.event == "workflow_run"))
}

fn conclude(runs: &[RunView], has_passed: impl Fn(&RunView) -> bool) -> u8 {
    let failed = runs.iter().filter(|run| !has_passed(run));
    let failed = Vec::from_iter(failed.map(|run| format!("{} {}", run_view::label(run), run.name)));
    if runs.len() > 1 && !failed.is_empty() {
        output::notice(&table::sanitize(&format!("did not succeed: {}", failed.join(", "))));
    }
    u8::from(!failed.is_empty())
}
