//! Watches the runs of a commit or a delivery one after another, and ends with one exit code.

use std::collections::BTreeSet;
use std::io::IsTerminal as _;
use std::time::{Duration, Instant};

use super::head::{self, POLL_INTERVAL};
use super::verdict::{Check, CommitReport};
use crate::run_view::has_failed;
use crate::watch::WatchOptions;
use crate::{Client, Failure, output, run_view, table, watch};
use api_model::Code;
use api_model::dto::RunView;
use api_model::operations::runs::GetRun;

/// How often to look at the runs that are not on the screen.
const FAILURE_INTERVAL: Duration = Duration::from_secs(2);

/// Returns exit code 1 unless all runs succeed.
pub async fn watch_delivery(client: &Client, runs: &[RunView], options: WatchOptions) -> Result<u8, Failure> {
    let ended = watch_each(client, runs, options).await?;
    Ok(conclude_runs(&ended, |run| run.outcome.as_deref() != Some("succeeded")))
}

/// Also watches the runs that begin meanwhile. The commit's verdict decides the exit code.
pub async fn watch_commit(client: &Client, wait: Duration, options: WatchOptions) -> Result<u8, Failure> {
    let mut report = head::wait_for_build(client, wait).await?;
    let mut watched = BTreeSet::new();
    if report.checks(&watched).is_empty() {
        return watch_shadows(client, report.runs, options).await;
    }
    // A run that waits for long must not hide the failure of a later one. Programs get the runs in their order.
    let shows_failures_first = !options.json && std::io::stdout().is_terminal();
    let mut idle_since = Instant::now();
    loop {
        let mut checks = report.checks(&watched);
        if options.fail_fast && checks.iter().any(Check::has_failed) {
            checks.retain(Check::has_failed);
            show_first_failure(client, &checks, &watched, options).await?;
            return Ok(conclude_commit(&report, &checks));
        }
        let unwatched = report.unwatched_runs(&checks, &watched);
        let has_open_run = checks.iter().any(|check| check.workflow.open);
        let has_pending_delivery = report.verdicts.iter().any(|verdict| verdict.pending_delivery);
        let failed = unwatched_failure(&report, &watched).filter(|_| shows_failures_first);
        if let Some(id) = failed.as_ref().or(unwatched.first()) {
            let heading = format!("run {} of {}", watched.len() + 1, watched.len() + unwatched.len());
            let should_interrupt = |current: &CommitReport| match options.fail_fast {
                true => current
                    .checks(&watched)
                    .iter()
                    .any(|check| check.has_failed() && !check.is_decided_by(id)),
                false => unwatched_failure(current, &watched).is_some_and(|other| other != *id),
            };
            let can_interrupt = options.fail_fast || shows_failures_first && failed.is_none();

            let is_done = tokio::select! {
                shown = follow_if_kept(client, id, &heading, options) => shown.map(|()| true)?,
                () = Box::pin(wait_until(client, &report, should_interrupt)), if can_interrupt => options.fail_fast,
            };
            if is_done {
                watched.insert(id.clone());
            }
            idle_since = Instant::now();
        } else if has_open_run || has_pending_delivery && idle_since.elapsed() < wait {
            tokio::time::sleep(POLL_INTERVAL).await;
        } else {
            if has_pending_delivery {
                output::warn([
                    "an event that may start more runs still waits; to see why: troupe delivery list",
                ]);
            }
            return Ok(conclude_commit(&report, &checks));
        }
        report = report.fetch_again(client).await?;
    }
}

/// No verdict has runs in shadow, so their own outcomes decide.
async fn watch_shadows(
    client: &Client,
    mut runs: Vec<RunView>,
    options: WatchOptions,
) -> Result<u8, Failure> {
    output::notice("the commit has no verdict, because it is built only in shadow");
    let mut first_runs = BTreeSet::new();
    runs.retain(|run| run.shadow && first_runs.insert(run.github_run_id.clone()));
    runs.reverse();
    Ok(conclude_runs(&watch_each(client, &runs, options).await?, has_failed))
}

async fn watch_each(
    client: &Client,
    runs: &[RunView],
    options: WatchOptions,
) -> Result<Vec<RunView>, Failure> {
    let heading = |at: usize| format!("run {} of {}", at + 1, runs.len());
    let mut ended = Vec::new();
    for (at, run) in runs.iter().enumerate() {
        let own_heading = heading(at);
        let last = tokio::select! {
            shown = follow(client, &run.id, &own_heading, options) => shown?,
            other = Box::pin(wait_for_failed_run(client, runs, at + 1)), if options.fail_fast => {
                follow(client, &runs[other].id, &heading(other), options).await?
            }
        };
        let should_stop = options.fail_fast && has_failed(&last);
        ended.push(last);
        if should_stop {
            break;
        }
    }
    Ok(ended)
}

async fn follow(client: &Client, id: &str, heading: &str, options: WatchOptions) -> Result<RunView, Failure> {
    let id = client.parse_id(id)?;
    let summary = run_view::summary(&run_view::fetch(client, id).await?);
    output::notice(&table::sanitize(&format!("{heading}: {summary}")));
    Box::pin(watch::follow(client, id, options)).await
}

/// A run may be deleted at any time after its end. The verdict still has its result.
async fn follow_if_kept(
    client: &Client,
    id: &str,
    heading: &str,
    options: WatchOptions,
) -> Result<(), Failure> {
    match follow(client, id, heading, options).await {
        Err(failure) if !failure.is_not_found() => Err(failure),
        _ => Ok(()),
    }
}

/// Shows the run of the first failed check, unless one of them was shown already.
async fn show_first_failure(
    client: &Client,
    failed: &[Check<'_>],
    watched: &BTreeSet<String>,
    options: WatchOptions,
) -> Result<(), Failure> {
    let runs = Vec::from_iter(failed.iter().filter_map(|check| check.workflow.run.as_ref()));
    let was_shown = runs.iter().any(|run| watched.contains(&run.id));
    let first = runs.iter().find(|run| !was_shown && !run.removed && (run.failing || run.outcome.is_some()));
    match first {
        Some(run) => follow_if_kept(client, &run.id, "first failure", options).await,
        None => Ok(()),
    }
}

/// Returns a run that has ended in failure, and that was not shown yet.
fn unwatched_failure(report: &CommitReport, watched: &BTreeSet<String>) -> Option<String> {
    let checks = report.checks(watched);
    let runs =
        checks.iter().filter(|check| check.has_failed()).filter_map(|check| check.workflow.run.as_ref());
    let mut ended = runs.filter(|run| run.outcome.is_some() && !run.removed);
    ended.find(|run| !watched.contains(&run.id)).map(|run| run.id.clone())
}

/// Returns once the commit's report meets the condition. Ignores errors, because the stream of the run on the screen
/// notices when the cluster is gone.
async fn wait_until(client: &Client, report: &CommitReport, condition: impl Fn(&CommitReport) -> bool) {
    loop {
        tokio::time::sleep(FAILURE_INTERVAL).await;
        if report.fetch_again(client).await.is_ok_and(|current| condition(&current)) {
            return;
        }
    }
}

/// Returns the position of a run from `start` on, once it has failed. Ignores errors as [`wait_until`] does.
async fn wait_for_failed_run(client: &Client, runs: &[RunView], start: usize) -> usize {
    loop {
        tokio::time::sleep(FAILURE_INTERVAL).await;
        for (at, run) in runs.iter().enumerate().skip(start) {
            if client.get(&GetRun { run: run.id.clone() }).await.is_ok_and(|current| has_failed(&current)) {
                return at;
            }
        }
    }
}

fn conclude_runs(runs: &[RunView], is_bad: impl Fn(&RunView) -> bool) -> u8 {
    let failed = runs.iter().filter(|run| is_bad(run));
    let failed = Vec::from_iter(failed.map(|run| format!("{} {}", run_view::label(run), run.name)));
    if runs.len() > 1 {
        print_failed(&failed);
    }
    u8::from(!failed.is_empty())
}

fn conclude_commit(report: &CommitReport, checks: &[Check<'_>]) -> u8 {
    let gaps = report.gaps();
    for gap in &gaps {
        output::notice(&table::sanitize(&format!("the commit's verdict is incomplete: {}", gap.message)));
    }
    if checks.iter().all(|check| check.workflow.skipped.is_some() && check.has_passed()) {
        output::notice("all workflows were skipped for this commit");
    }
    let failed = Vec::from_iter(checks.iter().filter(|check| !check.has_passed()).map(Check::describe));
    print_failed(&failed);
    if !failed.is_empty() || gaps.iter().any(|gap| gap.state == "failure") {
        1
    } else if gaps.iter().any(|gap| gap.code == "expanding") {
        // Runs are still missing, as when the wait for the first one ends.
        Code::NotFound.exit_code()
    } else {
        0
    }
}

fn print_failed(names: &[String]) {
    if !names.is_empty() {
        output::notice(&table::sanitize(&format!("did not succeed: {}", names.join(", "))));
    }
}
