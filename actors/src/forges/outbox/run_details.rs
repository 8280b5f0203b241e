//! Reads the details that a notification shows beyond its stored content: the pull request, and why the run
//! failed.
//!
//! The cause is often a line of a log. It is read only when the message is sent, so that the state holds no
//! copy which would outlive the log's deletion.

use std::time::Duration;

use cluster_state::ClusterState;
use domain::{AttemptId, JobId, JobSpec, Notification, Outcome, RunId};
use notify::RunDetails;
use replication::ClusterStorage;

/// The node with the log may be down, and later messages wait behind this one.
const LOG_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn read(
    state: &ClusterState,
    storage: &ClusterStorage,
    run: RunId,
    message: &Notification,
) -> RunDetails {
    let pull_request = state.runs.get(&run).and_then(|run| state.root_run(run).event.pull_request()).cloned();
    let cause = failure_cause(state, storage, run, message).await;
    RunDetails { pull_request, cause }
}

/// Says why the run's first failed job has failed: with a line of its log, or else with its attempt's reason.
async fn failure_cause(
    state: &ClusterState,
    storage: &ClusterStorage,
    run: RunId,
    message: &Notification,
) -> Option<String> {
    let failed_attempts = message.failed_jobs.iter().filter_map(|(index, _)| {
        let job = JobId { run, index: *index };
        let id = state.jobs.get(&job)?.attempt_id(job);
        Some((id, state.attempts.get(&id)?))
    });
    // The first failure often causes the others.
    let (id, attempt) = failed_attempts.min_by_key(|(_, attempt)| attempt.finished_at)?;

    let reading = Box::pin(error_line(state, storage, id));
    if state.has_failed_without_secrets(attempt)
        && let Ok(Some(line)) = tokio::time::timeout(LOG_TIMEOUT, reading).await
    {
        return Some(line);
    }
    Some(attempt.reason.to_string()).filter(|reason| !reason.is_empty())
}

/// Returns the line of the failed step that names its first failed test, or else its first error. None if
/// there is no such line, or the log cannot be read.
async fn error_line(state: &ClusterState, storage: &ClusterStorage, id: AttemptId) -> Option<String> {
    // If an attempt timed out or was lost, the errors in its log are not what ended it.
    let attempt = state.attempts.get(&id).filter(|attempt| attempt.outcome == Some(Outcome::Failed))?;
    let spec = state.job_spec::<JobSpec>(id.job).ok().flatten()?;
    let failed_step = domain::decisive_step(&spec.steps, |step| attempt.steps.get(step)?.outcome)?;

    let outline = storage.log_outline(id).await.ok()?;
    let section = outline.section_of(failed_step)?;
    let failed_tests = storage.failed_tests(id, &outline, section).await.ok()?.tests;
    let line_number = failed_tests.first().map(|test| test.log_line).or(section.first_error())?;

    let mut lines =
        storage.collect_lines(id, &outline, line_number..line_number + 1, Vec::new()).await.ok()?;
    Some(lines.pop()?.text.trim().to_owned())
}
