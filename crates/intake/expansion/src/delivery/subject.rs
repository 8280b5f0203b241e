//! Resolves an event's commit, and verifies that the commit belongs to the repository and ref that the event
//! claims.

use std::time::Instant;

use cluster_state::ClusterState;
use common::error::ErrorMessage;
use domain::{Event, EventKind};
use git::{Error, Mirrors, ResolvedRef, Source, is_commit_id};
use workflow::contexts;

use super::failure::{self, ExpansionError};

pub(super) struct EventCommit {
    /// The full ref, which contains the commit. Empty if only the commit is known.
    pub git_ref: String,
    pub commit: String,
    /// False if a pull request claims to come from the repository itself, but no branch or tag has its commit.
    /// The workflow files must then come from a different commit.
    pub is_own: bool,
}

pub(super) async fn resolve(
    mirrors: &Mirrors,
    event: &Event,
    source: impl Fn(&str, &str) -> Source,
    since: Instant,
) -> Result<EventCommit, ExpansionError> {
    let named = source(&event.git_ref, &event.commit);
    if let Some(merge) = &*event.merge {
        // A merged pull request builds its merge commit, so its head commit need not exist any more.
        let commit = match mirrors.ensure_commit(&named).await {
            Err(Error::NoSuchCommit { .. }) if is_commit_id(&event.commit) => event.commit.clone(),
            Err(Error::NoSuchCommit { .. }) => merge.commit.clone(),
            found => found?.commit,
        };
        return Ok(EventCommit { git_ref: event.git_ref.clone(), commit, is_own: true });
    }
    if event.kind.builds_pull_request() {
        return resolve_pull_request(mirrors, event, &named).await;
    }
    if matches!(event.kind, EventKind::Deployment | EventKind::DeploymentStatus) {
        return resolve_deployment(mirrors, &named, since).await;
    }
    let ResolvedRef { git_ref, commit } = match event.commit.is_empty() || event.kind.builds_default_branch()
    {
        true => mirrors.ensure_commit(&named).await?,
        false => mirrors.ensure_on_ref(&named).await?,
    };
    Ok(EventCommit { git_ref, commit, is_own: true })
}

/// Puts a trial's commit into the mirror. `repo` identifies the repository.
pub(super) async fn resolve_trial(
    state: &ClusterState,
    mirrors: &Mirrors,
    event: &Event,
    repo: Source,
) -> Result<EventCommit, ExpansionError> {
    match mirrors.ensure_trial(state.trial_pack(event), event, repo).await {
        Ok(()) => {
            Ok(EventCommit { git_ref: event.git_ref.clone(), commit: event.commit.clone(), is_own: true })
        }
        // Somebody is waiting, and so are the later pushes to the ref.
        Err(error) => Err(ExpansionError::Permanent(ErrorMessage::from_error(error))),
    }
}

/// Resolves a pull request's head commit. If the pull request claims to come from the repository itself, the
/// commit must be on one of its branches or tags. Otherwise the commit could be an outsider's. A closed pull
/// request's branch may be gone, in which case its runs use the target branch's workflow files.
async fn resolve_pull_request(
    mirrors: &Mirrors,
    event: &Event,
    named: &Source,
) -> Result<EventCommit, ExpansionError> {
    let ResolvedRef { git_ref, commit } = mirrors.ensure_commit(named).await?;
    let is_own = event.has_foreign_head() || mirrors.is_on_branch_or_tag(named, &commit).await?;
    if !event.has_foreign_head() && !failure::is_closed(event) {
        if !is_own {
            return Err(not_on_branch_error(&commit));
        }
        // Skip the ref check for Bitbucket Data Center, which may update a pull request's refs only when
        // someone views it.
        if !git_ref.starts_with("refs/pull-requests/") {
            match mirrors.ensure_on_ref(named).await {
                // Some forges have no refs for pull requests.
                Err(Error::NoSuchCommit { .. }) if !mirrors.has_ref(named.repo, &git_ref).await => {}
                found => drop(found?),
            }
        }
    }
    Ok(EventCommit { git_ref, commit, is_own })
}

/// Resolves a deployment's commit, which must be on a branch or tag. Keeps the ref only if it contains the
/// commit. Deployment services also deploy outsiders' pull requests, and may pair any commit with any ref.
async fn resolve_deployment(
    mirrors: &Mirrors,
    named: &Source,
    since: Instant,
) -> Result<EventCommit, ExpansionError> {
    let commit = mirrors.ensure_commit(named).await?.commit;
    if !mirrors.is_on_branch_or_tag(named, &commit).await? {
        return Err(not_on_branch_error(&commit));
    }
    let containing = async {
        // GitHub does not say whether a branch or a tag was deployed.
        let ResolvedRef { git_ref, .. } =
            mirrors.resolve_ref(&Source { commit: String::new(), ..named.clone() }, since).await?;
        mirrors.ensure_on_ref(&Source { git_ref, ..named.clone() }).await
    };
    let found = if named.git_ref.is_empty() { None } else { Some(containing.await) };
    let git_ref = match found {
        None | Some(Err(Error::NoSuchCommit { .. })) => String::new(),
        Some(found) => found?.git_ref,
    };
    Ok(EventCommit { git_ref, commit, is_own: true })
}

fn not_on_branch_error(commit: &str) -> ExpansionError {
    ExpansionError::Missing(format!("{commit} was found on no branch of the repository").into())
}

/// Returns where to fetch a pull request's head if the runs build a different commit. `paths` filters still
/// need the head. If the forge does not have `refs/pull/` refs, the head is found by its commit id.
pub(super) fn pull_request_source(
    event: &Event,
    source: impl Fn(&str, &str) -> Source,
    is_own: bool,
) -> Option<Source> {
    if !is_own {
        return Some(source(&event.git_ref, &event.commit));
    }
    if event.kind != EventKind::PullRequestTarget {
        return None;
    }
    let payload = contexts::payload(event);
    let number = contexts::text_at(&payload, &["pull_request", "number"]);
    let commit = contexts::text_at(&payload, &["pull_request", "head", "sha"]);
    Some(source(&format!("refs/pull/{number}/head"), &commit))
}
