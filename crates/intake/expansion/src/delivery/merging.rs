//! Finds or creates a pull request's merge commit, and finds the base commit for listing its changes.

use std::time::Instant;

use domain::{Event, Merge};
use git::{Error, MergeConflict, MergeResult, Mirrors, Source, is_commit_id};
use workflow::expression::Value;
use workflow::{contexts, stack};

use super::failure::is_closed;
use super::payloads::commit_at;

/// The payload fields in which the various forges name a pull request's merge or squash commit.
const MERGE_COMMIT_FIELDS: [&[&str]; 5] = [
    &["pull_request", "merge_commit_sha"],
    &["object_attributes", "merge_commit_sha"],
    &["object_attributes", "squash_commit_sha"],
    &["pullrequest", "merge_commit", "hash"],
    &["pullRequest", "properties", "mergeCommit", "id"],
];

fn is_merged(payload: &Value) -> bool {
    contexts::text_at(payload, &["pull_request", "merged"]) == "true"
}

/// Returns the merge commit's id from the payload, or an empty string if the payload has none.
fn merge_commit(payload: &Value) -> String {
    commit_at(payload, &MERGE_COMMIT_FIELDS).unwrap_or_default()
}

/// Finds the commit that merged a pull request into its base. Returns None if the pull request is not merged.
pub(super) async fn find_merge_on_base(
    mirrors: &Mirrors,
    event: &Event,
    source: impl Fn(&str, &str) -> Source,
) -> Result<Option<Merge>, Error> {
    let payload = contexts::payload(event);
    if !is_merged(&payload) {
        return Ok(None);
    }
    // If the payload names no merge commit, this resolves to the head of the base branch.
    let commit = mirrors.ensure_on_ref(&source(&event.base_ref, &merge_commit(&payload))).await?.commit;
    Ok(Some(Merge { git_ref: event.base_ref.clone(), commit, object: String::new() }))
}

/// Why a pull request has no merge commit. `base` is the name of its base branch.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unmergeable {
    #[error("cannot merge the pull request into {base}: {conflict}")]
    Conflict { base: String, conflict: MergeConflict },
    #[error("cannot merge the pull request into {base}: there is no such branch")]
    NoBase { base: String },
}

/// Merges a pull request's head into its base.
pub(super) async fn try_merge(
    mirrors: &Mirrors,
    event: &Event,
    source: impl Fn(&str, &str) -> Source,
    since: Instant,
) -> Result<Result<Option<Merge>, Unmergeable>, Error> {
    let git_ref = format!("{}/merge", event.git_ref.rsplit_once('/').map_or("", |(number, _)| number));
    let base = event.base_ref.strip_prefix("refs/heads/").unwrap_or(&event.base_ref);
    let unmergeable = match mirrors.merge(&source(&event.base_ref, ""), &event.commit, &git_ref, since).await
    {
        Ok(MergeResult::Clean(merge)) => return Ok(Ok(Some(merge))),
        Ok(MergeResult::Same) => return Ok(Ok(None)),
        Ok(MergeResult::Conflict(conflict)) => Unmergeable::Conflict { base: base.to_owned(), conflict },
        Err(Error::NoSuchCommit { .. }) => Unmergeable::NoBase { base: base.to_owned() },
        Err(error) => return Err(error),
    };
    // Cleanup workflows of a closed pull request must run despite a conflict.
    Ok(if is_closed(event) { Ok(None) } else { Err(unmergeable) })
}

/// Lists the revisions to compare a pull request with: first its trunk or base, then the commits that the base may
/// have pointed to before the merge.
pub(super) fn base_candidates(event: &Event) -> Vec<String> {
    let payload = contexts::payload(event);
    let commit_id_at = |path: &[&str]| Some(contexts::text_at(&payload, path)).filter(|id| is_commit_id(id));
    // Use the merge commit's parent, except after a fast-forward, where the parent belongs to the pull
    // request.
    let merge = Some(merge_commit(&payload)).filter(|id| is_merged(&payload) && !id.is_empty());
    let is_head =
        |id: &String| contexts::text_at(&payload, &["pull_request", "head", "sha"]).starts_with(id.as_str());
    let parent = merge.filter(|id| !is_head(id)).map(|id| format!("{id}^"));
    let from_payload =
        [commit_id_at(&["pull_request", "merge_base"]), commit_id_at(&["pull_request", "base", "sha"])];
    [stack::trunk(event, &payload), Some(event.base_ref.clone()), parent]
        .into_iter()
        .chain(from_payload)
        .flatten()
        .collect()
}
