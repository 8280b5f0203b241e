//! Compares refs while a cluster still has nodes of release 0.4. It then has no histories of refs, so only the
//! deliveries tell which webhooks have arrived.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::{ClusterState, RefComparison, RefMove};
use domain::{Delivery, EventKind, RepoId};
use workflow::contexts;

use crate::deliveries::NEW_COMMIT_ACTIONS;

pub(crate) fn compare(
    state: &ClusterState,
    repo: RepoId,
    listed: &BTreeMap<String, String>,
) -> RefComparison {
    let mut all = moves(state, repo, listed);
    if !state.has_seen_all_refs(repo) {
        all.push(RefMove::end_of_first_list());
        return RefComparison { known: all, missed: Vec::new() };
    }
    let announcements = if all.is_empty() { Vec::new() } else { announcements(state, repo) };
    let (known, missed) = all.into_iter().partition(|one| has_arrived(&announcements, one));
    RefComparison { known, missed }
}

fn moves(state: &ClusterState, repo: RepoId, listed: &BTreeMap<String, String>) -> Vec<RefMove> {
    let gone = state.seen_refs_of(repo).filter(|(name, _)| !listed.contains_key(&***name));
    let gone = gone.map(|(name, commit)| RefMove {
        git_ref: Arc::clone(name),
        from: Some(Arc::clone(commit)),
        to: None,
    });
    let present = listed.iter().map(|(name, commit)| {
        let git_ref = Arc::<str>::from(name.as_str());
        let from = state.seen_refs.get(&(repo, Arc::clone(&git_ref))).cloned();
        RefMove { git_ref, from, to: Some(commit.as_str().into()) }
    });
    gone.chain(present.filter(|one| one.from != one.to)).collect()
}

/// Returns the deliveries that have announced new commits, in the order of their acceptance. Cost: O(deliveries).
pub(crate) fn announcements(state: &ClusterState, repo: RepoId) -> Vec<&Delivery> {
    let is_announcement = |one: &&Delivery| match one.event.kind {
        EventKind::Push => one.announces_commit(),
        kind => kind == EventKind::PullRequest && one.event.warm_up.is_none(),
    };
    let own =
        state.deliveries.iter().map(|(_, one)| one).filter(|one| one.repo == repo && !one.event.is_trial());
    let mut all = Vec::from_iter(own.filter(is_announcement));
    all.sort_by_key(|one| *one.accepted);
    all
}

/// A delivery from before the ref was last seen does not count: somebody has moved the ref back since.
fn has_arrived(announcements: &[&Delivery], change: &RefMove) -> bool {
    let is_about = |commit: Option<&str>, one: &Delivery| {
        let action = || {
            contexts::text_at(&contexts::payload(&one.event), &["action"])
                .replace("synchronized", "synchronize")
        };
        *one.event.git_ref == *change.git_ref
            && Some(one.event.commit.as_str()) == commit
            && (one.event.kind == EventKind::Push || NEW_COMMIT_ACTIONS.contains(&action().as_str()))
    };
    let position =
        |commit: &Option<Arc<str>>| announcements.iter().rposition(|one| is_about(commit.as_deref(), one));
    position(&change.to) > position(&change.from)
}

#[cfg(test)]
mod tests {
    use domain::{DeliveryState, Event, Timestamp};
    use serde_json::json;

    use super::*;

    fn delivery(kind: EventKind, commit: &str, action: &str) -> Delivery {
        let payload = json!({ "action": action }).to_string();
        let event =
            Event { git_ref: "refs/x".to_owned(), commit: commit.to_owned(), payload, ..Event::new(kind) };
        Delivery {
            repo: RepoId(1),
            event: event.into(),
            only_path: "".into(),
            accepted_at: Timestamp(1),
            tries: 0,
            state: DeliveryState::Expanded { runs: Arc::new([]), reason: "".into() },
            accepted: 0.into(),
            may_repeat: false.into(),
            by: None.into(),
        }
    }

    fn change(from: &str, to: &str) -> RefMove {
        RefMove { git_ref: "refs/x".into(), from: Some(from.into()), to: Some(to.into()) }
    }

    #[test]
    fn move_has_arrived_if_its_commit_was_announced_after_the_one_before() {
        for (pushes, from, to, expected) in [
            ("ab", "a", "b", true),
            ("b", "a", "b", true),
            ("acb", "a", "c", true),
            ("a", "a", "b", false),
            ("ab", "b", "a", false),
            ("aba", "a", "b", false),
        ] {
            let all = Vec::from_iter(
                pushes.chars().map(|commit| delivery(EventKind::Push, &commit.to_string(), "")),
            );
            assert_eq!(
                has_arrived(&Vec::from_iter(&all), &change(from, to)),
                expected,
                "{pushes} {from} {to}"
            );
        }
    }

    #[test]
    fn label_does_not_stand_in_for_the_new_commit_of_a_pull_request() {
        let has = |action| has_arrived(&[&delivery(EventKind::PullRequest, "b", action)], &change("a", "b"));
        assert_eq!(["labeled", "synchronize", "synchronized"].map(has), [false, true, true]);
    }
}
