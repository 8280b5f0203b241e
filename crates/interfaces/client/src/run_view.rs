//! Helpers that several commands share to fetch a run and format its name, status and branch.

use std::io::IsTerminal as _;

use domain::RunId;

use super::target::Target;
use super::{Client, Failure, failed_jobs, output, table};
use api_model::dto::RunView;
use api_model::operations::runs::GetRun;

pub async fn fetch(client: &Client, id: RunId) -> Result<RunView, Failure> {
    client.get(&GetRun { run: id.to_string() }).await
}

/// Returns exit code 0 if the outcome is a success or there is no outcome yet, and 1 otherwise.
#[must_use]
pub fn exit_code(outcome: Option<&str>) -> u8 {
    u8::from(outcome.is_some_and(|outcome| outcome != "succeeded"))
}

/// If a job has failed the run and stdout is a terminal, prints the commands that help next. `is_explained` means
/// that the failures have been printed.
pub fn suggest_next(id: RunId, run: &RunView, is_explained: bool) {
    let failed = failed_jobs::select(Target::Run(id).jobs(run).unwrap_or_default());
    if let Some((job, _)) = failed.iter().find(|(_, job)| job.attempts > 0)
        && exit_code(run.outcome.as_deref()) != 0
        && std::io::stdout().is_terminal()
    {
        // Refer to the job by index, because its key could contain shell metacharacters.
        let can_rerun = !is_side_run(run);
        let run = label(run);
        output::notice(&match is_explained {
            true => format!("to see the whole log: troupe logs {run}.{}", job.index),
            false => format!("to see why it failed: troupe logs {run} --failed"),
        });
        if can_rerun {
            output::notice(&format!("to try again: troupe run rerun {run} --failed"));
        }
    }
}

pub fn print_warnings(run: &RunView) {
    output::warn(run.warnings.iter().map(|warning| table::one_line(warning)));
}

fn is_side_run(run: &RunView) -> bool {
    run.snapshot_of.is_some() || run.rebuild_of.is_some() || run.warm_up.is_some()
}

/// Returns a name that commands accept: `REPO#NUMBER`, or the id of a run without a repository or a number of its own.
#[must_use]
pub fn label(run: &RunView) -> String {
    run.repo
        .as_ref()
        .filter(|_| !is_side_run(run))
        .map_or_else(|| run.id.clone(), |repo| format!("{repo}#{}", run.number))
}

/// Formats a one-line summary of a run: `REPO#NUMBER`, workflow name, status and title.
#[must_use]
pub fn summary(run: &RunView) -> String {
    let name = run.repo.as_ref().map(|_| label(run)).unwrap_or_default();
    format!("{name} {} ({}) {}", run.name, status(run), title(run)).trim().to_owned()
}

/// Returns the title that the pages show.
#[must_use]
pub fn title(run: &RunView) -> &str {
    run.display_title.as_ref().unwrap_or(&run.title)
}

/// Returns the run's outcome, or its state while it has none.
#[must_use]
pub fn status(run: &RunView) -> &str {
    match &run.outcome {
        Some(outcome) => outcome,
        None if run.paused_at.is_some() => "paused",
        None if run.failing => "failing",
        None if run.needs_approval || run.needs_review => "needs approval",
        None => "open",
    }
}

/// Returns the run's ref without the prefix `refs/heads/` or `refs/`.
#[must_use]
pub fn branch(run: &RunView) -> &str {
    ["refs/heads/", "refs/"]
        .iter()
        .find_map(|prefix| run.git_ref.strip_prefix(prefix))
        .unwrap_or(&run.git_ref)
}

#[must_use]
pub fn short_commit(commit: &str) -> String {
    commit.chars().take(12).collect()
}

/// A run that was skipped because no node has its labels counts as failed.
pub(crate) fn has_failed(run: &RunView) -> bool {
    match run.outcome.as_deref() {
        None => run.failing,
        Some("succeeded") => false,
        Some("skipped") => run.unserved_jobs > 0,
        Some(_) => true,
    }
}
