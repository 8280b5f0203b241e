//! Chooses what a forge may show of a failed job's log, and keeps that text from becoming markup. Pure.
//!
//! The quotes are the excerpts that attempts have stored. Those are masked, and go when their log is deleted.

use std::fmt::Write as _;

use cluster_state::ClusterState;
use cluster_state::options::QUOTE_FAILURES;
use common::text::{one_line, shorten};
use domain::{Annotation, Attempt, FailureExcerpt, Job, JobId, Outcome, RunId};

use super::subject::Subject;

/// A summary quotes this many jobs of a run. Each excerpt has at most 8 KiB.
const MAX_QUOTED_JOBS: usize = 5;
const MAX_NAME_CHARS: usize = 200;

/// Returns whether everybody who sees the run's statuses in the forge may read lines of its logs.
fn may_quote(state: &ClusterState, id: RunId) -> bool {
    let Some(run) = state.runs.get(&id) else { return false };
    let Some((repo_id, repo)) = run.repo.and_then(|id| Some((id, state.repos.get(&id)?))) else {
        return false;
    };
    let status = state.repo_status(repo_id);
    let was_private = run.event.verified.as_ref().and_then(|facts| *facts.is_private);

    match &*QUOTE_FAILURES.get(repo) {
        "never" => false,
        "always" => true,
        _ if status.is_public => true,
        _ => match status.link {
            Some(link) => !link.is_public,
            // If no webhook has said, only a forge without TLS is taken to be closed to the public.
            None => was_private.unwrap_or_else(|| repo.clone_url.starts_with("http://")),
        },
    }
}

/// Returns an annotation as the forge may get it. Its text is a line of the log.
pub(super) fn annotation(
    state: &ClusterState,
    run: RunId,
    attempt: &Attempt,
    own: &Annotation,
) -> Annotation {
    let step = attempt.steps.get(usize::from(own.step)).filter(|step| step.outcome.is_some());
    if may_quote(state, run) && state.had_no_secret_until(attempt, step.map(|step| step.finished_at)) {
        return own.clone();
    }
    Annotation {
        message: "Read this message in the job's log.".to_owned(),
        title: String::new(),
        ..own.clone()
    }
}

/// Returns the excerpt of a job that has failed or timed out. The output of one that was lost explains nothing.
fn excerpt<'a>(state: &'a ClusterState, id: JobId, job: &Job) -> Option<&'a FailureExcerpt> {
    let attempt = state
        .attempts
        .get(&job.attempt_id(id))
        .filter(|_| matches!(job.outcome(), Some(Outcome::Failed | Outcome::TimedOut)))?;
    attempt
        .failure_excerpt()
        .filter(|_| may_quote(state, id.run) && state.has_failed_without_secrets(attempt))
}

/// Returns the failed jobs of a run, or the one job. The first to fail is first, because it often causes the others.
fn failed_jobs(state: &ClusterState, subject: Subject) -> Vec<(JobId, &Job)> {
    let mut jobs = match subject {
        Subject::Run(id) => Vec::from_iter(state.lasting_failures(id)),
        Subject::Job(id) => Vec::from_iter(state.jobs.get(&id).map(|job| (id, job))),
    };
    jobs.sort_by_key(|(_, job)| job.finished_at);
    jobs
}

/// Returns the line that best explains the failure.
pub(super) fn cause(state: &ClusterState, subject: Subject) -> Option<&str> {
    // The errors of a job that has timed out have not ended it.
    let failed =
        failed_jobs(state, subject).into_iter().filter(|(_, job)| job.outcome() == Some(Outcome::Failed));
    let mut excerpts = failed.filter_map(|(id, job)| excerpt(state, id, job));
    let FailureExcerpt { error, text } = excerpts.next()?;
    // If no line stands out, the excerpt is the step's end.
    let mut lines = [error.as_str()].into_iter().chain(text.lines().rev());
    lines.find(|line| !line.is_empty() && !is_shell_trace(line))
}

/// Such a line names a command, and says nothing of why it has failed.
fn is_shell_trace(line: &str) -> bool {
    line.starts_with('+') && line.trim_start_matches('+').starts_with(' ')
}

/// Returns Markdown with the excerpt of each failed job. Empty if there is none.
pub(super) fn excerpts(state: &ClusterState, subject: Subject) -> String {
    let failed = failed_jobs(state, subject);
    let quotable =
        Vec::from_iter(failed.into_iter().filter_map(|(id, job)| Some((id, job, excerpt(state, id, job)?))));

    let mut markdown = String::new();
    for (id, job, excerpt) in quotable.iter().take(MAX_QUOTED_JOBS) {
        let name = code_span(if job.name.is_empty() { &job.key } else { &job.name });
        let reason = state.attempts.get(&job.attempt_id(*id)).map_or("", |attempt| &attempt.reason);
        _ = write!(markdown, "\n\nJob {name}:\n\n{}", code_block(&format!("{reason}\n{}", excerpt.text)));
    }
    if let Some(more) = quotable.len().checked_sub(MAX_QUOTED_JOBS).filter(|more| *more > 0) {
        _ = write!(markdown, "\n\nThe run's page has {more} more.");
    }
    markdown
}

/// Forges find no mentions, links or markup in code.
pub(super) fn code_span(text: &str) -> String {
    format!("`{}`", shorten(&one_line(text), MAX_NAME_CHARS).replace('`', "'"))
}

/// No line of the text can end the block. Each is indented, because GitLab reads a `/` at a line's start as a command.
pub(super) fn code_block(text: &str) -> String {
    let longest_run = text.split(|c| c != '`').map(str::len).max().unwrap_or(0);
    let fence = "`".repeat(longest_run.max(2) + 1);
    let lines = text.split(['\n', '\r']).filter(|line| !line.is_empty());
    format!("{fence}text\n{}{fence}", String::from_iter(lines.flat_map(|line| [" ", line, "\n"])))
}
