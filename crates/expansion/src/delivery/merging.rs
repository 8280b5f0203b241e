//! Finds or creates the merge commit of a pull request, and the base that its changes are compared with.

use std::time::Instant;

use domain::{Event, Merge, NewRun};
use git::{Error, MergeResult, Mirrors, Source, is_commit_id};
use workflow::contexts;
use workflow::expression::Value;

use super::failure::is_closed;
use super::payloads::commit_at;

/// Where forges name the commit that a merge has put on the base. A squash may have no other.
const MERGE_COMMITS: [&[&str]; 5] = [
    &["pull_request", "merge_commit_sha"],
    &["object_attributes", "merge_commit_sha"],
    &["object_attributes", "squash_commit_sha"],
    &["pullrequest", "merge_commit", "hash"],
    &["pullRequest", "properties", "mergeCommit", "id"],
];

fn is_merged(payload: &Value) -> bool {
    contexts::text_at(payload, &["pull_request", "merged"]) == "true"
}

/// The merge commit of a pull request. Empty if the payload has none.
fn merge_commit(payload: &Value) -> String {
    commit_at(payload, &MERGE_COMMITS).unwrap_or_default()
}

/// The commit with which a pull request was merged into its base. None if it was not merged.
pub(super) async fn find_merge_on_base(
    mirrors: &Mirrors,
    event: &Event,
    source: impl Fn(&str, &str) -> Source,
) -> Result<Option<Merge>, Error> {
    let payload = contexts::payload(event);
    if !is_merged(&payload) {
        return Ok(None);
    }
    // If the forge names no commit, this finds the head of the base branch.
    let commit = mirrors.ensure_on_ref(&source(&event.base_ref, &merge_commit(&payload))).await?.commit;
    Ok(Some(Merge { git_ref: event.base_ref.clone(), commit, object: String::new() }))
}

/// Merges the head of a pull request into its base. The inner error says why that is not possible.
pub(super) async fn try_merge(
    mirrors: &Mirrors,
    event: &Event,
    source: impl Fn(&str, &str) -> Source,
    since: Instant,
) -> Result<Result<Option<Merge>, String>, Error> {
    let git_ref = format!("{}/merge", event.git_ref.rsplit_once('/').map_or("", |(number, _)| number));
    let base = event.base_ref.strip_prefix("refs/heads/").unwrap_or(&event.base_ref);
    let why = match mirrors.merge(&source(&event.base_ref, ""), &event.commit, &git_ref, since).await {
        Ok(MergeResult::Clean(merge)) => return Ok(Ok(Some(merge))),
        Ok(MergeResult::Same) => return Ok(Ok(None)),
        Ok(MergeResult::Conflict(why)) => why,
        Err(Error::NoSuchCommit { .. }) => "there is no such branch".to_owned(),
        Err(error) => return Err(error),
    };
    // Cleanup workflows of a closed pull request must run despite a conflict.
    Ok(if is_closed(event) {
        Ok(None)
    } else {
        Err(format!("cannot merge the pull request into {base}: {why}"))
    })
}

/// A run that fails at once under its own name, so that a required status says why.
pub(super) fn conflict_run(run: NewRun, why: &str) -> NewRun {
    NewRun { name: run.name, title: run.title, ..NewRun::failed(run.id, run.path, why.to_owned()) }
}

/// The base ref of a pull request, then the commits that the base may have had before the merge.
pub(super) fn base_candidates(event: &Event) -> Vec<String> {
    let payload = contexts::payload(event);
    let commit_id_at = |path: &[&str]| Some(contexts::text_at(&payload, path)).filter(|id| is_commit_id(id));
    // After a fast-forward, the parent is a commit of the pull request.
    let merge = Some(merge_commit(&payload)).filter(|id| is_merged(&payload) && !id.is_empty());
    let is_head =
        |id: &String| contexts::text_at(&payload, &["pull_request", "head", "sha"]).starts_with(id.as_str());
    let parent = merge.filter(|id| !is_head(id)).map(|id| format!("{id}^"));
    let from_payload =
        [commit_id_at(&["pull_request", "merge_base"]), commit_id_at(&["pull_request", "base", "sha"])];
    [Some(event.base_ref.clone()), parent].into_iter().chain(from_payload).flatten().collect()
}
