//! Keeps `actions/checkout` from putting a fork's code into a run that has more rights than the fork.
//!
//! The published action checks only the event's pull request. This check also covers commits that no event
//! names, such as a commit requested in a comment.

use cluster_state::JobView;
use domain::{Event, EventKind, TrustLevel};
use git::{Mirrors, Source};
use workflow::contexts;

use super::error::CheckoutError;

/// The input that turns this check off.
pub(super) const ALLOW_UNSAFE_INPUT: &str = "allow-unsafe-pr-checkout";

/// The pull request described in an event's payload.
struct PullRequest {
    number: String,
    /// Empty if the fork was deleted.
    head_repository: String,
    is_own: bool,
    /// The ids of the head commit and of the forge's merge commit. Either may be abbreviated.
    commits: [String; 2],
}

impl PullRequest {
    fn from_event(event: &Event) -> Option<Self> {
        let payload = contexts::payload(event);
        let text = |path: &[&str]| contexts::text_at(&payload, &[&["pull_request"], path].concat());
        let head_repository = text(&["head", "repo", "full_name"]);
        // On Gitea, any reader of a repository can open a pull request in it without pushing a branch. Such a
        // pull request counts as a fork's.
        let has_branch =
            !text(&["head", "ref"]).starts_with("refs/pull/") || !text(&["head", "label"]).is_empty();
        let is_own = has_branch
            && !head_repository.is_empty()
            && head_repository == text(&["base", "repo", "full_name"]);
        let number = text(&["number"]);
        let commits = [text(&["head", "sha"]), text(&["merge_commit_sha"])];
        (!number.is_empty()).then_some(Self { number, head_repository, is_own, commits })
    }

    /// Returns whether a checkout of `git_ref` that resolved to `commit` refers to this pull request.
    fn matches_checkout(&self, git_ref: &str, commit: &str) -> bool {
        match git_ref.strip_prefix("refs/pull/").or_else(|| git_ref.strip_prefix("refs/merge-requests/")) {
            Some(rest) => rest.split('/').next() == Some(&self.number),
            None => {
                git_ref.is_empty()
                    && self.commits.iter().any(|id| id.len() >= 12 && commit.starts_with(id.as_str()))
            }
        }
    }
}

fn refusal(event: &Event, what: &str) -> CheckoutError {
    CheckoutError::CodeOfFork { what: what.to_owned(), event: event.kind }
}

/// Checks a checkout of another repository. Fails if `repository` or `git_ref` would bring a fork's pull
/// request into a run with more rights.
pub(super) fn check_repository(
    state: &JobView,
    event: &Event,
    repository: &str,
    git_ref: &str,
) -> Result<(), CheckoutError> {
    let followed = event.cause.and_then(|run| state.runs().get(&run)).map(|run| &*run.event);
    let is_guarded = event.trust() == TrustLevel::OutsideEvent || followed.is_some();
    let names_fork = |request: PullRequest| {
        let is_named = request.matches_checkout(git_ref, "")
            || request.matches_checkout("", &git_ref.to_ascii_lowercase());
        !request.is_own && (is_named || request.head_repository.eq_ignore_ascii_case(repository))
    };
    match is_guarded && PullRequest::from_event(followed.unwrap_or(event)).is_some_and(names_fork) {
        true => Err(refusal(event, repository)),
        false => Ok(()),
    }
}

/// Returns whether `repository` is the fork whose pull request has caused a run that is more trusted than the fork.
pub(super) fn is_fork_of_event(state: &JobView, event: &Event, repository: &str) -> bool {
    let followed = event.cause.and_then(|run| state.runs().get(&run)).map(|run| &*run.event);
    let is_fork =
        |request: PullRequest| !request.is_own && request.head_repository.eq_ignore_ascii_case(repository);
    event.trust() > TrustLevel::Fork
        && PullRequest::from_event(followed.unwrap_or(event)).is_some_and(is_fork)
}

/// Checks that this run may check out `commit`, which the mirror resolved from `wanted`.
pub(super) async fn check_commit(
    mirrors: &Mirrors,
    event: &Event,
    wanted: &Source,
    commit: &str,
    is_allowed: bool,
) -> Result<(), CheckoutError> {
    let level = event.trust();
    if level >= TrustLevel::Branch
        || commit == event.commit
        || level == TrustLevel::OutsideEvent && is_allowed
    {
        return Ok(());
    }
    let named =
        PullRequest::from_event(event).filter(|request| request.matches_checkout(&wanted.git_ref, commit));
    let is_own = match named.filter(|_| level == TrustLevel::OutsideEvent) {
        Some(request) => request.is_own,
        None => belongs_to_repository(mirrors, wanted, commit).await?,
    };
    let is_followed = event.kind == EventKind::WorkflowRun && commit == event.before;
    if is_own || is_followed && is_allowed {
        Ok(())
    } else if level == TrustLevel::OutsideEvent || is_followed {
        Err(refusal(event, commit))
    } else {
        Err(CheckoutError::UnpublishedCommit(commit.to_owned()))
    }
}

/// Returns whether the commit is on a branch or tag. For a pull request's merge ref, checks the pull
/// request's head instead.
async fn belongs_to_repository(mirrors: &Mirrors, wanted: &Source, commit: &str) -> Result<bool, git::Error> {
    let is_branch_or_tag = ["refs/heads/", "refs/tags/"].iter().any(|kind| wanted.git_ref.starts_with(kind));
    match wanted.git_ref.strip_suffix("/merge").filter(|name| name.starts_with("refs/") && !is_branch_or_tag)
    {
        Some(request) => {
            let head = mirrors
                .ensure_commit(&Source { git_ref: format!("{request}/head"), ..wanted.clone() })
                .await?;
            mirrors.is_on_branch_or_tag(wanted, &head.commit).await
        }
        None => mirrors.is_on_branch_or_tag(wanted, commit).await,
    }
}
