//! Lists the files of the commit that a job builds, and those that it has changed.

use domain::{Event, Merge, RepoId};
use git::{Listing, Source};

use super::job::JobInputs;
use crate::node::services::NodeServices;

#[derive(Debug, thiserror::Error)]
pub enum ListingError {
    #[error("the run has no repository")]
    NoRepository,
    #[error(transparent)]
    Access(#[from] git::AccessError),
    #[error("cannot list the commit: {0}")]
    Git(#[source] git::Error),
}

/// Fetches the commit that the job's checkout will bring, and lists it.
pub async fn list_commit(node: &NodeServices, inputs: &JobInputs) -> Result<(String, Listing), ListingError> {
    let merge = inputs.event.merge.as_deref().filter(|_| !inputs.checks_out_head());
    let (repo, commit) = fetch_commit(node, inputs, &inputs.event, merge).await?;
    let listing = node.mirrors.list_commit(repo, &commit).await.map_err(ListingError::Git)?;
    Ok((commit, listing))
}

/// Lists the files that differ from the base commit, or on the base branch from the commit before the push. Returns
/// None if there is no such commit, as for a schedule.
pub(crate) async fn list_changes(
    node: &NodeServices,
    inputs: &JobInputs,
) -> Result<Option<Vec<String>>, ListingError> {
    let base = inputs.event.base_commit().unwrap_or(inputs.event.before.as_str());
    if base.bytes().all(|digit| digit == b'0') {
        return Ok(None);
    }
    list_changes_from(node, inputs, base).await.map(Some)
}

/// Lists the files that have changed since an earlier event of the same repository.
pub async fn list_changes_since(
    node: &NodeServices,
    inputs: &JobInputs,
    earlier: &Event,
) -> Result<Vec<String>, ListingError> {
    let (_, commit) = fetch_commit(node, inputs, earlier, earlier.merge.as_deref()).await?;
    list_changes_from(node, inputs, &commit).await
}

async fn list_changes_from(
    node: &NodeServices,
    inputs: &JobInputs,
    base: &str,
) -> Result<Vec<String>, ListingError> {
    // Take the merge even if the job checks out the head, which also differs in all that the base has gained since.
    let (repo, commit) = fetch_commit(node, inputs, &inputs.event, inputs.event.merge.as_deref()).await?;
    node.mirrors.changed_paths(repo, base, &commit).await.map_err(ListingError::Git)
}

async fn fetch_commit(
    node: &NodeServices,
    inputs: &JobInputs,
    event: &Event,
    merge: Option<&Merge>,
) -> Result<(RepoId, String), ListingError> {
    let (id, repo) = inputs.repo.as_ref().ok_or(ListingError::NoRepository)?;
    let url = node.mirrors.clone_url(repo)?;
    let source = Source { repo: *id, url, git_ref: event.git_ref.clone(), commit: event.commit.clone() };
    let commit = match merge {
        Some(merge) => node.mirrors.ensure_merge(&source, merge).await.map(|()| merge.commit.clone()),
        None => node.mirrors.ensure_commit(&source).await.map(|found| found.commit),
    };
    Ok((*id, commit.map_err(ListingError::Git)?))
}
