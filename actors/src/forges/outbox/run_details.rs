//! Reads what a notification says beyond its stored content. A line of a log is read only when the message is sent, so
//! that the state holds no copy which would outlive the log's deletion.

use std::time::Duration;

use cluster_state::ClusterState;
use domain::{AttemptId, JobId, JobSpec, NewDefault, Notification, Outcome, RunId};
use notify::RunDetails;
use replication::ClusterStorage;

/// The node with the log may be down, and later messages wait behind this one.
const LOG_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns None for a repository of an older edition, whose receivers may not be meant to see its logs.
pub(super) async fn read(
    state: &ClusterState,
    storage: &ClusterStorage,
    run: RunId,
    message: &Notification,
) -> Option<RunDetails> {
    state.find_repo(&message.repo).filter(|(repo, _)| state.repo_has(*repo, NewDefault::DetailedMessages))?;
    let pull_request = state.runs.get(&run).and_then(|run| state.root_run(run).event.pull_request()).cloned();
    let failed = message.failed_jobs.iter().filter_map(|(index, _)| {
        let job = JobId { run, index: *index };
        let id = state.jobs.get(&job)?.attempt_id(job);
        Some((id, state.attempts.get(&id)?))
    });
    // The first failure often causes the others.
    let Some((id, attempt)) = failed.min_by_key(|(_, attempt)| attempt.finished_at) else {
        return Some(RunDetails { pull_request, cause: None });
    };
    let line =
        tokio::time::timeout(LOG_TIMEOUT, Box::pin(error_line(state, storage, id))).await.ok().flatten();
    let reason = Some(attempt.reason.to_string()).filter(|reason| !reason.is_empty());
    Some(RunDetails { pull_request, cause: line.or(reason) })
}

/// Returns None if no line stands out, or the log cannot be read.
async fn error_line(state: &ClusterState, storage: &ClusterStorage, id: AttemptId) -> Option<String> {
    // The errors of an attempt that timed out or was lost did not end it.
    let attempt = state.attempts.get(&id).filter(|attempt| attempt.outcome == Some(Outcome::Failed))?;
    let spec = state.job_spec::<JobSpec>(id.job).ok()??;
    let step = domain::decisive_step(&spec.steps, |step| attempt.steps.get(step)?.outcome)?;
    let outline = storage.log_outline(id).await.ok()?;
    let section = outline.section_of(step)?;
    let tests = storage.failed_tests(id, &outline, section).await.ok()?.tests;
    let number = tests.first().map(|test| test.log_line).or(section.first_error())?;
    let mut lines = storage.collect_lines(id, &outline, number..number + 1, Vec::new()).await.ok()?;
    Some(lines.pop()?.text.trim().to_owned())
}
