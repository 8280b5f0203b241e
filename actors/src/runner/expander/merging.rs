//! Finds what a pull request builds if its repository builds merges, and what it has changed once it is merged.
//!
//! Must not depend on workflow files.

use std::time::Instant;

use domain::{Event, Merge, NewRun};
use sources::{Error, Merged, Mirrors, Source, is_commit_id};
use workflow::contexts;
use workflow::expression::Value;

use super::ending::is_closed;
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
    contexts::of(payload, &["pull_request", "merged"]) == "true"
}

/// Empty if the forge names none.
fn merge_commit(payload: &Value) -> String {
    commit_at(payload, &MERGE_COMMITS).unwrap_or_default()
}

/// The commit with which a pull request was merged into its base. None if it was not merged.
pub(super) async fn on_base(
    mirrors: &Mirrors,
    event: &Event,
    source: impl Fn(&str, &str) -> Source,
) -> Result<Option<Merge>, Error> {
    let payload = contexts::payload(event);
    if !is_merged(&payload) {
        return Ok(None);
    }
    // Without a commit, this is the last one of the base.
    let commit = mirrors.ensure_on_ref(&source(&event.base_ref, &merge_commit(&payload))).await?.commit;
    Ok(Some(Merge { git_ref: event.base_ref.clone(), commit, object: String::new() }))
}

/// Merges the head of a pull request into its base. The inner error says why that is not possible.
pub(super) async fn trial(
    mirrors: &Mirrors,
    event: &Event,
    source: impl Fn(&str, &str) -> Source,
    since: Instant,
) -> Result<Result<Option<Merge>, String>, Error> {
    let git_ref = format!("{}/merge", event.git_ref.rsplit_once('/').map_or("", |(number, _)| number));
    let base = event.base_ref.strip_prefix("refs/heads/").unwrap_or(&event.base_ref);
    let why = match mirrors.merge(&source(&event.base_ref, ""), &event.commit, &git_ref, since).await {
        Ok(Merged::Clean(merge)) => return Ok(Ok(Some(merge))),
        Ok(Merged::Same) => return Ok(Ok(None)),
        Ok(Merged::Conflict(why)) => why,
        Err(Error::NoSuchCommit { .. }) => "there is no such branch".to_owned(),
        Err(error) => return Err(error),
    };
    // What cleans up after a closed pull request must still run.
    Ok(if is_closed(event) {
        Ok(None)
    } else {
        Err(format!("cannot merge the pull request into {base}: {why}"))
    })
}

/// A run that fails at once under its own name, so that a required status says why.
pub(super) fn conflicted(run: NewRun, why: &str) -> NewRun {
    NewRun { name: run.name, title: run.title, ..NewRun::failed(run.id, run.path, why.to_owned()) }
}

/// The base of a pull request, followed by what it may have been before it merged the pull request.
pub(super) fn bases(event: &Event) -> Vec<String> {
    let payload = contexts::payload(event);
    let of = |path: &[&str]| Some(contexts::of(&payload, path)).filter(|id| is_commit_id(id));
    // After a fast-forward, the parent is a commit of the pull request.
    let merge = Some(merge_commit(&payload)).filter(|id| is_merged(&payload) && !id.is_empty());
    let is_head =
        |id: &String| contexts::of(&payload, &["pull_request", "head", "sha"]).starts_with(id.as_str());
    let parent = merge.filter(|id| !is_head(id)).map(|id| format!("{id}^"));
    let told = [of(&["pull_request", "merge_base"]), of(&["pull_request", "base", "sha"])];
    [Some(event.base_ref.clone()), parent].into_iter().chain(told).flatten().collect()
}
