//! Names commit statuses. A name depends on no other run.

use crate::options::SHARES_STATUS_NAMES;
use domain::{EventKind, Repo, Run};
use siphasher::sip::SipHasher13;

/// The name of the status that covers all workflows of a commit.
pub const COMBINED_STATUS: &str = "troupe";

/// Returns the name of a run's status, or of that of its job with this key.
#[must_use]
pub fn status_name(repo: &Repo, run: &Run, job: Option<&str>) -> String {
    let workflow = if run.name.is_empty() { &run.path } else { &run.name };
    name_with_workflow(repo, run.event.kind, workflow, job)
}

pub(super) fn name_with_workflow(repo: &Repo, event: EventKind, workflow: &str, job: Option<&str>) -> String {
    let subject = job.map_or_else(|| workflow.to_owned(), |key| format!("{workflow} / {key}"));
    match event {
        EventKind::Push => format!("{COMBINED_STATUS} / {subject}"),
        // A forge has one list of required statuses for both pull requests and the merge queue.
        EventKind::MergeGroup if job.is_some() || SHARES_STATUS_NAMES.get(repo) => {
            format!("{COMBINED_STATUS} / {subject} ({})", EventKind::PullRequest.as_str())
        }
        other => format!("{COMBINED_STATUS} / {subject} ({})", other.as_str()),
    }
}

/// These hashes are stored, so the function must never change.
pub(crate) fn hash_text(text: &str) -> u64 {
    SipHasher13::new().hash(text.as_bytes())
}

/// Some forges ignore the case of names.
pub(super) fn hash_name(name: &str) -> u64 {
    hash_text(&name.to_lowercase())
}
