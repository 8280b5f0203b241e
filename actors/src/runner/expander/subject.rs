//! Finds the commit that an event is about, and checks that the event may name it.
//!
//! Must not depend on workflow files.

use std::time::Instant;

use domain::{Event, EventKind};
use sources::{Error, Mirrors, Point, Source, is_commit_id};
use workflow::contexts;

use super::ending::{self, Trouble};

pub(super) struct Subject {
    /// The full ref. Empty if only the commit is known.
    pub git_ref: String,
    pub commit: String,
    /// Whether the commit belongs to the repository. If not, the workflow files must come from another one.
    pub is_own: bool,
}

pub(super) async fn find(
    mirrors: &Mirrors,
    event: &Event,
    source: impl Fn(&str, &str) -> Source,
    since: Instant,
) -> Result<Subject, Trouble> {
    let named = source(&event.git_ref, &event.commit);
    if let Some(merge) = &*event.merge {
        // The pull request is merged, so its head is not built, and need not exist any more.
        let commit = match mirrors.ensure(&named).await {
            Err(Error::NoSuchCommit { .. }) if is_commit_id(&event.commit) => event.commit.clone(),
            Err(Error::NoSuchCommit { .. }) => merge.commit.clone(),
            found => found?.commit,
        };
        return Ok(Subject { git_ref: event.git_ref.clone(), commit, is_own: true });
    }
    let Point { git_ref, commit } = match event.kind {
        EventKind::Push | EventKind::MergeGroup if !event.commit.is_empty() => {
            mirrors.ensure_on_ref(&named).await?
        }
        _ => mirrors.ensure(&named).await?,
    };
    let is_deployment = matches!(event.kind, EventKind::Deployment | EventKind::DeploymentStatus);
    // If a pull request claims to come from the repository itself, its commit must be on one of the
    // repository's branches. Otherwise it may be a stranger's commit. Once the pull request is closed, its
    // branch may be gone, so its runs use the workflow files of the target branch. Services also deploy pull
    // requests of strangers.
    let may_be_a_strangers = event.kind.is_of_pull_request() || is_deployment;
    let is_own = !may_be_a_strangers || event.from_fork || mirrors.is_seen(&named, &commit).await?;
    if !is_own && (is_deployment || !ending::is_closed(event)) {
        return Err(Trouble::Missing(format!("{commit} was found on no branch of the repository")));
    }
    if !is_deployment || git_ref.is_empty() {
        return Ok(Subject { git_ref, commit, is_own });
    }
    // GitHub does not say whether a branch or a tag was deployed.
    let git_ref = match mirrors.look_up(&source(&git_ref, ""), since).await {
        Err(Error::NoSuchCommit { .. }) => String::new(),
        found => found?.git_ref,
    };
    Ok(Subject { git_ref, commit, is_own })
}

/// Where the head of a pull request is, if the runs do not use it: `paths` filters do. If the forge has other refs
/// for pull requests, the commit is found by its id.
pub(super) fn head(event: &Event, source: impl Fn(&str, &str) -> Source, is_own: bool) -> Option<Source> {
    if !is_own {
        return Some(source(&event.git_ref, &event.commit));
    }
    if event.kind != EventKind::PullRequestTarget {
        return None;
    }
    let payload = contexts::payload(event);
    let number = contexts::of(&payload, &["pull_request", "number"]);
    let commit = contexts::of(&payload, &["pull_request", "head", "sha"]);
    Some(source(&format!("refs/pull/{number}/head"), &commit))
}
