//! The texts of a run in which a search looks, in lower case.

use cluster_state::ClusterState;
use domain::{AnnotationLevel, Attempt, Outcome, Run, RunId};

use super::filter::{file_name, pull_request_branch, short_ref};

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
    parts.join(" ").to_lowercase()
}

/// Returns the names of the jobs, and what their failed attempts say.
pub(super) fn detail_text(state: &ClusterState, id: RunId, run: &Run) -> String {
    let mut parts = Vec::from_iter(run.error.as_deref());
    let mut failures = Vec::new();
    for (id, job) in state.jobs_of(id) {
        parts.push(&job.name);
        if job.key != job.name {
            parts.push(&job.key);
        }
        // Most jobs succeed at once, and cost no further lookup.
        if job.attempts > 1 || job.outcome().is_some_and(Outcome::is_failure) {
            failures.extend(state.reasons.get(&id).map(|reason| &**reason));
            state.attempts_of(id).for_each(|(_, attempt)| add_failure(attempt, &mut failures));
        }
    }
    // The jobs of a matrix often fail alike.
    failures.sort_unstable();
    failures.dedup();
    // Each part by itself, because the quick conversion of ASCII ends at the first other character.
    let mut text = String::new();
    for part in parts.into_iter().chain(failures) {
        match part.is_ascii() {
            true => text.push_str(part),
            false => text.push_str(&part.to_lowercase()),
        }
        text.push('\n');
    }
    text.make_ascii_lowercase();
    text
}

fn add_failure<'a>(attempt: &'a Attempt, parts: &mut Vec<&'a str>) {
    if !attempt.outcome.is_some_and(Outcome::is_failure) {
        return;
    }
    parts.push(&attempt.reason);
    parts.extend(attempt.test_summary().map(|tests| tests.first_failed.as_str()));
    parts.extend(attempt.failure_excerpt().map(|excerpt| excerpt.text.as_str()));
    for error in attempt.annotations.iter().filter(|one| one.level == AnnotationLevel::Error) {
        parts.extend([&error.title, &error.file, &error.message].map(String::as_str));
    }
}
