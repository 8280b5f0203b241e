//! Explains in words why reviewers cannot approve, and what to do about it.

use cluster_state::{Approvers, ClusterState, ReviewerObstacle, SelfReview};
use common::shell::quote_if_needed;
use domain::{JobId, Principal};

/// Says that nobody can approve a job, and what helps. Returns None if somebody can. It names nobody, because
/// anyone may read the jobs of a public repository.
#[must_use]
pub fn describe_missing_approver(state: &ClusterState, id: JobId, approvers: &Approvers) -> Option<String> {
    if !approvers.able.is_empty() {
        return None;
    }
    let repo = &state.repos.get(&state.repo_of(id.run)?)?.name;
    let environment = quote_if_needed(state.jobs.get(&id)?.environment.as_deref()?);
    let command = format!("`troupe environment edit {repo} {environment} --reviewer WHO`");

    // No person who is added as a reviewer could approve it either.
    if approvers.self_reviews.contains(&SelfReview::UnknownPusher) {
        return Some(
            "nobody can approve it, because its environment prevents self-review and nobody knows who has pushed; send \
             the push's webhook, or dispatch the workflow and let somebody else approve that run"
                .to_owned(),
        );
    }

    let is_group =
        |(reviewer, _): &(Principal, ReviewerObstacle)| matches!(reviewer, Principal::Group { .. });
    let cause = if approvers.unable.is_empty() {
        "no developer who has signed in may approve this run"
    } else if approvers.unable.iter().any(is_group) {
        "none of its environment's reviewers who have signed in may approve this run"
    } else {
        "none of its environment's reviewers may approve this run"
    };
    let has_other_names = approvers.self_reviews.iter().any(|bar| matches!(bar, SelfReview::OtherNames(_)));
    let condition = if has_other_names { " who signs in through the forge" } else { "" };
    Some(format!(
        "nobody can approve it, because {cause}; add a reviewer{condition} with {command}, which replaces the list and \
         also counts for jobs that wait"
    ))
}

/// Says of each listed reviewer that cannot approve why that is. Names no member of a group.
#[must_use]
pub fn describe_unable_reviewers(state: &ClusterState, approvers: &Approvers) -> Vec<String> {
    let describe = |(reviewer, obstacle): &(Principal, ReviewerObstacle)| {
        format!("the reviewer {} {}", state.principal_name(reviewer), describe_obstacle(obstacle))
    };
    approvers.unable.iter().map(describe).collect()
}

fn describe_obstacle(obstacle: &ReviewerObstacle) -> &'static str {
    match obstacle {
        ReviewerObstacle::UnknownPerson => "was removed or has never signed in, and cannot approve",
        ReviewerObstacle::HasLeft => {
            "has left the organisations and groups that may sign in, and cannot approve"
        }
        ReviewerObstacle::SignInEnded => {
            "has left, is blocked or has ended the sign-in, and cannot approve without signing in again"
        }
        ReviewerObstacle::RevokedToken => "was revoked, and cannot approve",
        ReviewerObstacle::ExpiredToken => "has expired, and cannot approve",
        ReviewerObstacle::LacksRight => "lacks a developer's rights in this repository, and cannot approve",
        ReviewerObstacle::RemovedConnection => "belongs to a connection that was removed, and cannot approve",
        ReviewerObstacle::NoKnownMember => {
            "has no member who has signed in; check its name, or have a member sign in"
        }
        ReviewerObstacle::NoAbleMember => "has no member who has signed in and can approve",
        ReviewerObstacle::SelfReview(SelfReview::StartedRun) => "cannot approve their own run",
        ReviewerObstacle::SelfReview(SelfReview::HadShell) => "had a shell in the run, and cannot approve it",
        ReviewerObstacle::SelfReview(_) => "cannot be told from the pusher, and cannot approve",
    }
}
