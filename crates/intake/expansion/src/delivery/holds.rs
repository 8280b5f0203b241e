//! Decides whether an option of the repository holds an event's runs for approval, as GitHub would. Pure.

use cluster_state::ClusterState;
use cluster_state::options::{APPROVE_PUBLIC_TARGETS, HELD_SENDERS};
use domain::{ApprovalCause, Event, EventKind, Repo, RepoId, Run};
use workflow::contexts;

pub(super) fn find(
    state: &ClusterState,
    id: RepoId,
    repo: &Repo,
    event: &Event,
    is_private: Option<bool>,
) -> Option<ApprovalCause> {
    let is_public = is_private == Some(false);
    if has_held_sender(state, id, repo, event) {
        Some(ApprovalCause::HeldSender)
    } else if event.kind == EventKind::PullRequestTarget && is_public && APPROVE_PUBLIC_TARGETS.get(repo) {
        Some(ApprovalCause::PublicTarget)
    } else {
        None
    }
}

fn has_held_sender(state: &ClusterState, id: RepoId, repo: &Repo, event: &Event) -> bool {
    if event.is_trial() {
        return false;
    }
    // A follower has the sender of its cause, and starts even if that is still held, or was cancelled.
    if let Some(cause) = event.cause {
        let is_held = |run: &Run| {
            run.rerun_of.is_none() && run.event.approval_cause(false) == Some(ApprovalCause::HeldSender)
        };
        return state.runs.get(&cause).is_some_and(is_held) && !state.approved.contains(&cause);
    }

    // Whoever labels or reopens a pull request has not approved its commits.
    let history = state.ref_history(id, &event.git_ref).filter(|_| event.kind.builds_pull_request());
    let pushes =
        history.into_iter().flat_map(|history| &history.steps).filter(|step| *step.commit == *event.commit);
    // GitHub gives its agents short logins, such as Copilot. Only the address of their page names the App.
    let page = contexts::text_at(&contexts::payload(event), &["sender", "html_url"]);
    let app = page.rsplit_once("/apps/").map(|(_, name)| format!("{name}[bot]"));

    let held = HELD_SENDERS.get(repo);
    let mut senders = pushes.map(|step| &*step.pusher).chain([event.sender.as_str()]).chain(app.as_deref());
    senders.any(|sender| held.iter().any(|one| one.eq_ignore_ascii_case(sender)))
}
