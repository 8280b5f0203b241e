//! Finds the commit from which an event's commit has branched, so that their failures can be compared.

use domain::{Event, RepoId};
use git::Mirrors;

/// Returns the value of [`domain::VerifiedFacts::base_commit`].
pub(super) async fn find(mirrors: &Mirrors, repo: RepoId, event: &Event, default_ref: &str) -> String {
    let base_ref = if event.base_ref.is_empty() { default_ref } else { &event.base_ref };
    let is_on_base = event.git_ref == base_ref && !event.is_trial();
    if event.merge.is_some() || is_on_base {
        return String::new();
    }
    let head = event.trial.as_ref().map_or(&event.commit, |trial| &trial.base);
    mirrors.branch_point(repo, base_ref, head).await.unwrap_or_default()
}
