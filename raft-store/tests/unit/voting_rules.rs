//! Tests each rule alone, then all rules on every small cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster_state::ClusterState;
use domain::settings::MAX_VOTERS;
use raft_store::internals::voting::{
    Change, LeaderView, Peer, Progress, VotingRules, decide, has_quorum, is_reachable, removal_objection,
    successor,
};
use raft_store::{NodeAddress, Voting};

const ME: u64 = 1;

fn rules() -> VotingRules {
    VotingRules::new(
        Voting { max_voters: 5, dead_after: Duration::from_secs(60) },
        Duration::from_millis(100),
    )
}

/// The health of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Is {
    Well,
    Silent,
    Dead,
}

fn peer(id: u64, is: Is) -> Peer {
    let rules = rules();
    let silent_for = match is {
        Is::Well => Duration::ZERO,
        Is::Silent => rules.reachable_within * 2,
        Is::Dead => rules.dead_after,
    };
    let caught_up_for = if is == Is::Well { rules.settle } else { Duration::ZERO };
    let address = NodeAddress { name: format!("n{id}"), cluster_addr: format!("h{id}:1") };
    Peer {
        address,
        silent_for,
        has_answered: true,
        behind: 0,
        keeps_up: true,
        caught_up_for,
        knows_removal: is == Is::Well,
    }
}

fn observed(voters: &[(u64, Is)], learners: &[(u64, Is)]) -> LeaderView {
    LeaderView {
        me: ME,
        configs: vec![voters.iter().map(|(id, _)| *id).collect()],
        peers: voters.iter().chain(learners).map(|(id, is)| (*id, peer(*id, *is))).collect(),
        settled: true,
        admitted: BTreeMap::new(),
        announced_addresses: BTreeMap::new(),
        removed: BTreeSet::new(),
    }
}

fn well(ids: &[u64]) -> Vec<(u64, Is)> {
    ids.iter().map(|id| (*id, Is::Well)).collect()
}

fn voters(ids: &[u64]) -> Option<Change> {
    Some(Change::Voters(ids.iter().copied().collect()))
}

#[test]
fn one_change_at_a_time_and_a_half_done_one_first() {
    let mut half = observed(&well(&[1, 2, 3]), &well(&[4, 5]));
    half.configs.push(BTreeSet::from([1, 2, 3, 4, 5]));
    assert_eq!(decide(&half, &rules()), Some(Change::Flatten));
    half.settled = false;
    assert_eq!(decide(&half, &rules()), None);
}

#[test]
fn learners_vote_in_odd_numbers_up_to_the_cap() {
    let rules = rules();
    assert_eq!(decide(&observed(&well(&[1]), &well(&[2])), &rules), None);
    assert_eq!(decide(&observed(&well(&[1]), &well(&[2, 3])), &rules), voters(&[1, 2, 3]));
    assert_eq!(decide(&observed(&well(&[1, 2]), &well(&[3])), &rules), voters(&[1, 2, 3]));
    assert_eq!(decide(&observed(&well(&[1, 2, 3]), &well(&[4])), &rules), None);
    assert_eq!(decide(&observed(&well(&[1, 2, 3]), &well(&[4, 5, 6])), &rules), voters(&[1, 2, 3, 4, 5]));
    assert_eq!(decide(&observed(&well(&[1, 2, 3, 4, 5]), &well(&[6, 7])), &rules), None);
}

#[test]
fn a_learner_votes_only_when_it_was_there_and_near_for_a_while() {
    let rules = rules();
    let good = observed(&well(&[1, 2]), &well(&[3]));
    for spoil in [
        (|peer: &mut Peer| peer.caught_up_for = Duration::ZERO) as fn(&mut Peer),
        |peer| peer.keeps_up = false,
        |peer| peer.silent_for = Duration::from_secs(1),
    ] {
        let mut observed = good.clone();
        observed.peers.entry(3).and_modify(spoil);
        assert_eq!(decide(&observed, &rules), None);
    }
}

#[test]
fn member_trails_by_the_age_of_what_it_has_stored() {
    let start = tokio::time::Instant::now();
    let mut progress = Progress::new(120, start);
    let mut delay = |second, stored, committed| {
        progress.update(stored, committed, start + Duration::from_secs(second)).map(|delay| delay.as_secs())
    };

    assert_eq!(delay(1, 1, 121), None);
    assert_eq!(delay(40, 120, 160), Some(40));
    assert_eq!(delay(41, 160, 161), Some(1));
    assert_eq!(delay(42, 162, 162), Some(0));
    assert_eq!(delay(50, 162, 170), Some(8));
}

#[test]
fn no_removal_leaves_the_majority_to_a_voter_that_trails() {
    let mut observed = observed(&well(&[1, 2, 3]), &[]);
    observed.peers.entry(3).and_modify(|peer| peer.keeps_up = false);
    assert!(removal_objection(&observed, &rules(), 2).is_some_and(|why| why.contains("n3")));
    assert_eq!(removal_objection(&observed, &rules(), 3), None);

    observed.removed.insert(2);
    assert_eq!(decide(&observed, &rules()), None);
}

#[test]
fn voter_that_does_not_keep_up_leads_only_if_no_other_can() {
    let mut observed = observed(&well(&[1, 2, 3]), &[]);
    observed.peers.entry(2).and_modify(|peer| peer.keeps_up = false);
    observed.peers.entry(3).and_modify(|peer| peer.behind = 1);
    assert_eq!(successor(&observed, &rules()), Some(3));

    observed.peers.insert(3, peer(3, Is::Silent));
    assert_eq!(successor(&observed, &rules()), Some(2));
}

#[test]
fn new_leader_changes_no_voters_until_it_knows_who_answers() {
    let mut observed = observed(&well(&[1, 2, 3]), &[]);
    observed.removed.insert(2);
    assert_eq!(decide(&observed, &rules()), voters(&[1, 3]));
    observed.peers.entry(3).and_modify(|peer| peer.has_answered = false);
    assert_eq!(decide(&observed, &rules()), None);
}

#[test]
fn dead_voter_is_replaced_by_a_learner_in_one_change() {
    let rules = rules();
    let dead = [(1, Is::Well), (2, Is::Well), (3, Is::Dead)];
    assert_eq!(decide(&observed(&dead, &well(&[4])), &rules), voters(&[1, 2, 4]));
    // Demoting one of three voters without a replacement gains nothing. Demoting one of four does.
    assert_eq!(decide(&observed(&dead, &[]), &rules), None);
    let four = [(1, Is::Well), (2, Is::Well), (3, Is::Dead), (4, Is::Well)];
    assert_eq!(decide(&observed(&four, &[]), &rules), voters(&[1, 2, 4]));
    // Two of five are dead. They are demoted one after the other.
    let five = [(1, Is::Well), (2, Is::Well), (3, Is::Well), (4, Is::Dead), (5, Is::Dead)];
    assert_eq!(decide(&observed(&five, &[]), &rules), voters(&[1, 2, 3, 4]));
    // The silence was too short to count as dead.
    let silent = [(1, Is::Well), (2, Is::Well), (3, Is::Silent)];
    assert_eq!(decide(&observed(&silent, &well(&[4])), &rules), None);
}

#[test]
fn without_a_safe_quorum_nobody_is_demoted() {
    let rules = rules();
    let two_dead = [(1, Is::Well), (2, Is::Dead), (3, Is::Dead)];
    assert_eq!(decide(&observed(&two_dead, &well(&[4, 5])), &rules), None);
    let dead_and_silent = [(1, Is::Well), (2, Is::Silent), (3, Is::Dead), (4, Is::Well), (5, Is::Silent)];
    assert_eq!(decide(&observed(&dead_and_silent, &[]), &rules), None);
}

#[test]
fn a_removed_voter_is_demoted_then_dropped_and_the_leader_hands_over_first() {
    let rules = rules();
    let mut leaving = observed(&well(&[1, 2, 3]), &[]);
    leaving.removed = BTreeSet::from([3]);
    assert_eq!(decide(&leaving, &rules), voters(&[1, 2]));
    let mut demoted = observed(&well(&[1, 2]), &well(&[3]));
    demoted.removed = BTreeSet::from([3]);
    assert_eq!(decide(&demoted, &rules), Some(Change::Drop(3)));
    demoted.peers.entry(3).and_modify(|peer| peer.knows_removal = false);
    assert_eq!(decide(&demoted, &rules), None);
    demoted.peers.entry(3).and_modify(|peer| peer.silent_for = rules.dead_after);
    assert_eq!(decide(&demoted, &rules), Some(Change::Drop(3)));
    let mut leader = observed(&well(&[1, 2, 3]), &[]);
    leader.removed = BTreeSet::from([ME]);
    assert_eq!(decide(&leader, &rules), Some(Change::HandOver));
    let mut alone = observed(&well(&[1]), &well(&[2]));
    alone.removed = BTreeSet::from([ME]);
    assert_eq!(decide(&alone, &rules), voters(&[1, 2]));
}

#[test]
fn admitted_node_is_added_and_moved_member_is_readdressed() {
    let rules = rules();
    let mut observed = observed(&well(&[1, 2, 3]), &[]);
    let new = NodeAddress { name: "n9".to_owned(), cluster_addr: "h9:1".to_owned() };
    observed.admitted.insert(9, new.clone());
    assert_eq!(decide(&observed, &rules), Some(Change::Add(9, new)));
    observed.removed.insert(9);
    assert_eq!(decide(&observed, &rules), None);
    observed.announced_addresses.insert(2, "h2:2".to_owned());
    let announced_addresses = NodeAddress { name: "n2".to_owned(), cluster_addr: "h2:2".to_owned() };
    assert_eq!(decide(&observed, &rules), Some(Change::Readdress(2, announced_addresses)));
    observed.announced_addresses.insert(2, "h2:1".to_owned());
    assert_eq!(decide(&observed, &rules), None);
}

#[test]
fn surplus_voters_are_demoted_silent_ones_first() {
    let rules = VotingRules { max_voters: 3, ..rules() };
    let five = [(1, Is::Well), (2, Is::Silent), (3, Is::Well), (4, Is::Well), (5, Is::Well)];
    assert_eq!(decide(&observed(&five, &[]), &rules), voters(&[1, 3, 4, 5]));
    assert_eq!(decide(&observed(&well(&[1, 3, 4, 5]), &[]), &rules), voters(&[1, 3, 4]));
    assert_eq!(decide(&observed(&well(&[1, 3, 4]), &well(&[2])), &rules), None);
}

#[test]
fn voters_are_demoted_only_when_all_members_ask_for_fewer() {
    let own = VotingRules { max_voters: 1, ..rules() };
    let three = observed(&well(&[1, 2, 3]), &[]);
    let mut state = ClusterState::default();
    assert_eq!(decide(&three, &own.with_cluster_settings(&state)), None, "nothing is adopted yet");
    let (name, one) = MAX_VOTERS.with(1);
    state.settings.insert(name, one);
    state.announced_settings.insert(domain::NodeId(4), std::sync::Arc::new([MAX_VOTERS.with(3)].into()));
    assert_eq!(decide(&three, &own.with_cluster_settings(&state)), None, "one member asks for three");
    state.announced_settings.remove(&domain::NodeId(4));
    assert_eq!(decide(&three, &own.with_cluster_settings(&state)), voters(&[1, 2]));
}

#[test]
fn a_removal_that_would_cost_the_quorum_is_refused_with_what_to_do() {
    let rules = rules();
    let one_dead = [(1, Is::Well), (2, Is::Well), (3, Is::Dead)];
    let why = removal_objection(&observed(&one_dead, &[]), &rules, 2).expect("refused");
    assert!(why.contains("bring n3 back"), "{why}");
    assert_eq!(removal_objection(&observed(&one_dead, &[]), &rules, 3), None);
    assert_eq!(removal_objection(&observed(&one_dead, &well(&[4])), &rules, 4), None);
    let why = removal_objection(&observed(&well(&[1]), &[]), &rules, 1).expect("refused");
    assert!(why.contains("the only voter"), "{why}");
}

/// Applies a change to the members. Nobody's health changes.
fn apply_change(observed: &mut LeaderView, change: Change) {
    match change {
        Change::Voters(new) => observed.configs = vec![new],
        Change::Drop(id) => {
            observed.peers.remove(&id);
        }
        Change::HandOver => observed.me = successor(observed, &rules()).expect("there is one"),
        other => panic!("{other:?} without a reason"),
    }
}

/// Tries every cluster of up to five members under a healthy leader. Each member is a voter or a learner;
/// healthy, silent or dead; removed or not. The changes must come to an end, need a quorum before and after
/// each one, and take away at most one voter at a time.
#[test]
fn every_small_cluster_comes_to_rest_and_is_never_without_a_quorum() {
    // The member is absent, or has one of 2 roles and 3 healths and is removed or not.
    const KINDS: u32 = 13;
    let rules = rules();
    let mut changes = 0_u32;
    for number in 0..2 * KINDS.pow(4) {
        let mut now = observed(&well(&[ME]), &[]);
        if number % 2 == 1 {
            now.removed.insert(ME);
        }
        let mut left = number / 2;
        for id in 2..=5 {
            let kind = left % KINDS;
            left /= KINDS;
            if kind == 0 {
                continue;
            }
            let role = (kind - 1) % 2;
            let is = (kind - 1) / 2 % 3;
            let removed = (kind - 1) / 6;
            now.peers.insert(id, peer(id, [Is::Well, Is::Silent, Is::Dead][is as usize]));
            if role == 0 {
                now.configs[0].insert(id);
            }
            if removed == 1 {
                now.removed.insert(id);
            }
        }
        let mut steps = 0;
        while let Some(change) = decide(&now, &rules) {
            let before = now.clone();
            apply_change(&mut now, change);
            check_step(&before, &now, &rules);
            steps += 1;
            changes += 1;
            assert!(steps <= 12, "no end: {now:?}");
        }
        let quorum = has_quorum(&now, &rules, &now.configs[0]);
        let stuck = |id: &u64| now.removed.contains(id) && *id != now.me;
        let voters = &now.configs[0];
        // Removed voters may stay only where the others would not be a majority.
        if quorum && voters.iter().any(stuck) {
            let rest: Vec<_> = voters.iter().filter(|id| stuck(id)).collect();
            assert!(rest.iter().all(|id| removal_objection(&now, &rules, **id).is_some()), "{now:?}");
        }
    }
    assert!(changes > 10_000, "only {changes} changes");
}

fn check_step(before: &LeaderView, after: &LeaderView, rules: &VotingRules) {
    let old = &before.configs[0];
    let new = &after.configs[0];
    assert!(old.difference(new).count() <= 1, "{old:?} -> {new:?}");
    if old != new {
        assert!(new.contains(&after.me), "{old:?} -> {new:?}");
        for voters in [old, new] {
            assert!(has_quorum(before, rules, voters), "{old:?} -> {new:?} of {before:?}");
        }
        for id in new.difference(old) {
            assert!(!before.removed.contains(id) && is_reachable(before, rules, *id), "{id} was promoted");
        }
        assert!(new.len() <= rules.max_voters.max(old.len()));
    }
}
