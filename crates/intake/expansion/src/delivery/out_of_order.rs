//! Finds deliveries that arrive late because the forge repeats or reorders its webhooks. A later push to the
//! same ref may already be built and deployed, so an older commit must not run after it.
//!
//! This search serves only deliveries that their ref's history lacks, because more of them wait than a history holds.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use cluster_state::ClusterState;
use domain::{Delivery, EventKind, ONLY_TRIGGERS};
use workflow::contexts;

/// How many of the latest deliveries are searched.
const MAX_SEARCHED_DELIVERIES: usize = 1000;
/// Maximum number of candidate commits to return. Each one costs a git query.
const MAX_COMMITS: usize = 50;

/// Lists the commits of earlier deliveries for the same ref that may be newer than `commit`, most recent
/// delivery first. A candidate really is newer if its history contains `commit`, which the caller checks.
pub(super) fn possibly_newer_commits<'a>(
    state: &'a ClusterState,
    delivery: &'a Delivery,
    commit: &'a str,
) -> Vec<&'a str> {
    let event = &delivery.event;
    // Skip events without `before`. Such a push may be a manual request to build an older commit, and such a
    // pull request event does not change the commit.
    let is_created = || contexts::text_at(&contexts::payload(event), &["created"]) == "true";
    let may_be_late = match event.kind {
        EventKind::Push => !event.before.is_empty() || is_created(),
        EventKind::PullRequest => !event.before.is_empty(),
        _ => false,
    };
    if !may_be_late || event.is_trial() {
        return Vec::new();
    }
    let is_before = |other: &&Delivery| {
        other.repo == delivery.repo
            && other.event.kind == event.kind
            && !other.event.is_trial()
            && other.event.warm_up.is_none()
            && *other.only_path != *ONLY_TRIGGERS
            && other.event.git_ref == event.git_ref
            && *other.accepted < *delivery.accepted
    };
    let others = state.deliveries.iter().rev().take(MAX_SEARCHED_DELIVERIES).map(|(_, other)| other);
    let mut others: Vec<_> = others.filter(is_before).collect();
    others.sort_by_key(|other| Reverse(*other.accepted));
    // A push's `before` is the previous push's commit. Follow that chain back to rule out the older commits.
    let mut older = BTreeSet::from([commit, ""]);
    let mut open = vec![event.before.as_str()];
    while let Some(end) = open.pop() {
        if older.insert(end) {
            let that = others.iter().filter(|other| other.event.commit == end);
            open.extend(that.map(|other| other.event.before.as_str()));
        }
    }
    let mut found: Vec<_> = others.iter().map(|other| other.event.commit.as_str()).collect();
    found.retain(|commit| older.insert(commit));
    found.truncate(MAX_COMMITS);
    found
}

#[cfg(test)]
mod tests {
    use domain::{DeliveryId, Event, Release, Reply, RepoId, Sealed, Timestamp};
    use state_machine::{Apply, Command, Entry};

    use super::*;

    #[test]
    fn late_push_is_found_by_deliveries_that_do_not_lead_to_it() -> Result<(), Box<dyn std::error::Error>> {
        let mut state = ClusterState::default();
        let mut index = 0;
        state.release = Release::SECOND;
        let mut apply = |at, command| {
            index += 1;
            state.apply(index, &Entry::new(Timestamp(at), command)).0
        };
        apply(
            1,
            Command::from(state_machine::PutRepo {
                approve_forks: true,
                ..state_machine::PutRepo::new(
                    RepoId(1),
                    "app".parse()?,
                    "https://example.com/x".to_owned(),
                    Sealed(vec![0].into()),
                )
            }),
        );
        let pushes = [
            (1, "a", "b"),
            (2, "d", "e"),
            (3, "b", "c"),
            (4, "c", "d"),
            (5, "e", "f"),
            (6, "f", "b"),
            (7, "b", "g"),
        ];
        for (at, before, commit) in pushes {
            let event = Event {
                git_ref: "refs/heads/main".to_owned(),
                before: before.to_owned(),
                commit: commit.to_owned(),
                ..Event::new(EventKind::Push)
            };
            let accept = Command::from(state_machine::AcceptDelivery {
                id: DeliveryId::from_parts(Timestamp(at), 1),
                repo: RepoId(1),
                key: at.to_string(),
                digest: [at as u8; 32],
                event,
                only_path: String::new(),
            });
            assert!(matches!(apply(at, accept), Reply::Delivery { duplicate: false, .. }));
        }
        let found =
            state.deliveries.iter().map(|(_, one)| possibly_newer_commits(&state, one, &one.event.commit));
        // c and d arrived late, after e. The branch was later reset to b.
        let expected: [&[&str]; 7] = [&[], &["b"], &["e"], &["e"], &[], &[], &[]];
        assert_eq!(found.collect::<Vec<_>>(), expected);
        Ok(())
    }
}
