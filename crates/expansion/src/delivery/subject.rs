//! Finds the commit that an event is about, and checks that the event may name it.

use std::time::Instant;

use domain::{Event, EventKind};
use git::{Error, Mirrors, ResolvedRef, Source, is_commit_id};
use workflow::contexts;

use super::failure::{self, ExpansionError};

pub(super) struct EventCommit {
    /// The full ref, which contains the commit. Empty if only the commit is known.
    pub git_ref: String,
    pub commit: String,
    /// Whether the commit belongs to the repository. If not, the workflow files must come from another one.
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
        // The pull request is merged, so its head is not built, and need not exist any more.
        let commit = match mirrors.ensure(&named).await {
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
        true => mirrors.ensure(&named).await?,
        false => mirrors.ensure_on_ref(&named).await?,
    };
    Ok(EventCommit { git_ref, commit, is_own: true })
}

/// If a pull request claims to come from the repository itself, its commit must be on one of the repository's
/// branches. Otherwise it may be a stranger's commit. Once the pull request is closed, its branch may be gone, so its
/// runs use the workflow files of the target branch.
async fn resolve_pull_request(
    mirrors: &Mirrors,
    event: &Event,
    named: &Source,
) -> Result<EventCommit, ExpansionError> {
    let ResolvedRef { git_ref, commit } = mirrors.ensure(named).await?;
    let is_own = event.has_foreign_head() || mirrors.is_on_branch_or_tag(named, &commit).await?;
    if !event.has_foreign_head() && !failure::is_closed(event) {
        if !is_own {
            return Err(on_no_branch(&commit));
        }
        // Bitbucket Data Center may update its refs only when somebody looks at the pull request.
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

/// Services also deploy pull requests of strangers, and may pair any commit with any ref.
async fn resolve_deployment(
    mirrors: &Mirrors,
    named: &Source,
    since: Instant,
) -> Result<EventCommit, ExpansionError> {
    let commit = mirrors.ensure(named).await?.commit;
    if !mirrors.is_on_branch_or_tag(named, &commit).await? {
        return Err(on_no_branch(&commit));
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

fn on_no_branch(commit: &str) -> ExpansionError {
    ExpansionError::Missing(format!("{commit} was found on no branch of the repository"))
}

/// Where the head of a pull request is, if the runs do not use it: `paths` filters do. If the forge has other refs
/// for pull requests, the commit is found by its id.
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
