//! The texts of a run in which a search looks, in lower case.

use std::collections::BTreeSet;

use cluster_state::ClusterState;
use common::text::one_line;
use domain::{AnnotationLevel, Job, JobId, Outcome, Run, RunId};

use super::filter::{file_name, pull_request_branch, short_ref};

fn into_lowercase(mut text: String) -> String {
    text.make_ascii_lowercase();
    // `to_lowercase` is slow from the first other character on, which is often only a symbol.
    let is_done =
        text.is_ascii() || text.chars().all(|sign| sign.is_ascii() || sign.to_lowercase().eq([sign]));
    if is_done { text } else { text.to_lowercase() }
}

pub(super) fn title_text(run: &Run) -> String {
    let event = &run.event;
    let parts: [&str; 6] = [
        &run.title,
        &event.title,
        &run.name,
        file_name(&run.path),
        short_ref(&event.git_ref),
        pull_request_branch(run),
    ];
    into_lowercase(parts.join(" "))
}

/// Walks through the table, because a lookup for each job would take most of the time of a search in memory.
fn jobs_of(state: &ClusterState, run: RunId) -> impl Iterator<Item = (JobId, &Job)> {
    let all = state.jobs.range(JobId { run, index: 0 }..).map(|(id, job)| (*id, job));
    all.take_while(move |(id, _)| id.run == run)
}

pub(super) fn job_text(state: &ClusterState, id: RunId) -> String {
    let mut text = String::new();
    for (_, job) in jobs_of(state, id) {
        text.extend([&*job.name, "\n"]);
        if job.key != job.name {
            text.extend([&*job.key, "\n"]);
        }
    }
    into_lowercase(text)
}

/// Returns the run's error, and the errors and tests of its failed attempts.
pub(super) fn failure_text(state: &ClusterState, id: RunId, run: &Run) -> String {
    // Sets, because the jobs of a matrix often fail alike.
    let mut messages = BTreeSet::from_iter(run.error.as_deref());
    let mut excerpts = BTreeSet::new();
    let is_failure = |outcome: Option<Outcome>| outcome.is_some_and(Outcome::is_failure);
    // Most jobs succeed at once, and cost no further lookup.
    for (id, _) in jobs_of(state, id).filter(|(_, job)| job.attempts > 1 || is_failure(job.outcome())) {
        messages.extend(state.reasons.get(&id).map(|reason| &**reason));
        for (_, attempt) in state.attempts_of(id).filter(|(_, attempt)| is_failure(attempt.outcome)) {
            excerpts.extend(attempt.failure_excerpt().map(|excerpt| excerpt.text.as_str()));
            messages.insert(&*attempt.reason);
            messages.extend(attempt.test_summary().map(|tests| tests.first_failed.as_str()));
            for error in attempt.annotations.iter().filter(|one| one.level == AnnotationLevel::Error) {
                messages.extend([&error.title, &error.file, &error.message].map(String::as_str));
            }
        }
    }
    // A searched phrase has single spaces. So have the lines of an excerpt.
    let excerpts = excerpts.into_iter().map(|text| text.replace('\n', " "));
    into_lowercase(Vec::from_iter(messages.into_iter().map(one_line).chain(excerpts)).join("\n"))
}
