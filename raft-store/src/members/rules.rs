//! Decides which change of the members is due next. Pure: the input is what the leader sees, the output is
//! one change.
//!
//! See docs/adr/0010.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use domain::ClusterState;
use domain::settings::{DEAD_AFTER_MS, MAX_VOTERS};

use crate::types::NodeAddress;

/// A learner counts as caught up when it is at most this many entries behind the leader.
const MAX_CAUGHT_UP_LAG: u64 = 1000;
/// With at most this many voters, a dead voter is replaced but never just demoted: two voters tolerate no
/// failure, and neither do three of which one is dead.
const MIN_FAULT_TOLERANT_VOTERS: usize = 3;

/// Limits who votes. These are one node's values; see [`VotingRules::with_cluster_settings`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Voting {
    /// The largest number of voters: odd, 1 to 7. All other members are learners.
    pub max_voters: usize,
    /// A voter that was not heard for this long is replaced.
    pub dead_after: Duration,
}

impl Default for Voting {
    fn default() -> Self {
        Self { max_voters: 5, dead_after: Duration::from_secs(600) }
    }
}

/// The limits that the leader applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct VotingRules {
    pub max_voters: usize,
    /// This many voters stay even if `max_voters` is less, because some member's configuration asks for them.
    pub spared_voters: usize,
    pub dead_after: Duration,
    /// A member that was heard within this time counts as reachable.
    pub reachable_within: Duration,
    /// How long a learner must have been reachable and caught up before it may vote.
    pub settle: Duration,
}

impl VotingRules {
    /// Derives the remaining times from Raft's heartbeat.
    pub(crate) fn new(voting: Voting, heartbeat: Duration) -> Self {
        let Voting { max_voters, dead_after } = voting;
        let (reachable_within, settle) = (heartbeat * 5, heartbeat * 20);
        Self { max_voters, spared_voters: 0, dead_after, reachable_within, settle }
    }

    /// Replaces this node's values with the cluster's, so that one node's setting cannot demote a voter.
    pub(crate) fn with_cluster_settings(self, state: &ClusterState) -> Self {
        let agreed = state.agreed_setting(&MAX_VOTERS);
        let largest = self.max_voters.max(state.largest_setting(&MAX_VOTERS) as usize);
        Self {
            max_voters: agreed.map_or(largest, |agreed| agreed as usize),
            spared_voters: if agreed.is_some() { largest } else { usize::MAX },
            dead_after: self.dead_after.max(Duration::from_millis(state.largest_setting(&DEAD_AFTER_MS))),
            ..self
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Peer {
    pub address: NodeAddress,
    /// How long it was not heard. Zero for the leader itself.
    pub silent: Duration,
    /// The number of log entries it lacks.
    pub behind: u64,
    /// How long it has been reachable and caught up without a break.
    pub caught_up_for: Duration,
    /// It has received the entry that removed it.
    pub knows_removal: bool,
}

/// Everything the leader bases its decision on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LeaderView {
    pub me: u64,
    /// The sets of voters. Two while a change is half done.
    pub configs: Vec<BTreeSet<u64>>,
    /// All members of Raft, including the leader.
    pub peers: BTreeMap<u64, Peer>,
    /// The last membership change is committed.
    pub settled: bool,
    /// Admitted nodes that are not members of Raft yet.
    pub admitted: BTreeMap<u64, NodeAddress>,
    /// The addresses that members have announced, whether or not the membership has them yet.
    pub announced_addresses: BTreeMap<u64, String>,
    /// Members that the state has removed, whether or not Raft has dropped them yet.
    pub removed: BTreeSet<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Change {
    /// Completes a change that an earlier leader left half done.
    Flatten,
    /// Updates the address of a member.
    Readdress(u64, NodeAddress),
    /// Adds a learner.
    Add(u64, NodeAddress),
    /// Makes exactly these members vote. Former voters continue as learners.
    Voters(BTreeSet<u64>),
    /// Drops a learner that was removed.
    Drop(u64),
    /// Hands over leadership, because the leader itself is to be removed.
    HandOver,
}

/// The next change, if one is due. At most one change runs at a time.
pub(crate) fn decide(observed: &LeaderView, rules: &VotingRules) -> Option<Change> {
    if !observed.settled {
        return None;
    }
    let [voters] = &observed.configs[..] else { return Some(Change::Flatten) };
    readdress(observed)
        .or_else(|| drop_removed(observed, rules, voters))
        .or_else(|| add(observed))
        .or_else(|| change_voters(observed, rules, voters))
}

fn readdress(observed: &LeaderView) -> Option<Change> {
    observed.announced_addresses.iter().find_map(|(id, addr)| {
        let peer = observed.peers.get(id).filter(|peer| peer.address.cluster_addr != *addr)?;
        let address = NodeAddress { cluster_addr: addr.clone(), ..peer.address.clone() };
        Some(Change::Readdress(*id, address))
    })
}

/// Drops a removed learner once it knows of its removal and can stop by itself, or when it is unreachable.
fn drop_removed(observed: &LeaderView, rules: &VotingRules, voters: &BTreeSet<u64>) -> Option<Change> {
    let learners =
        observed.peers.iter().filter(|(id, _)| !voters.contains(id) && observed.removed.contains(id));
    let mut ready = learners.filter(|(_, peer)| peer.knows_removal || peer.silent > rules.reachable_within);
    ready.next().map(|(id, _)| Change::Drop(*id))
}

fn add(observed: &LeaderView) -> Option<Change> {
    let new = |id: &&u64| !observed.peers.contains_key(id) && !observed.removed.contains(id);
    let (id, address) = observed.admitted.iter().find(|(id, _)| new(id))?;
    Some(Change::Add(*id, address.clone()))
}

fn change_voters(observed: &LeaderView, rules: &VotingRules, voters: &BTreeSet<u64>) -> Option<Change> {
    demote_removed(observed, rules, voters)
        .or_else(|| replace_removed_leader(observed, rules, voters))
        .or_else(|| replace_dead(observed, rules, voters))
        .or_else(|| demote_surplus(observed, rules, voters))
        .or_else(|| promote(observed, rules, voters))
}

/// The voters without the leader. The one that has been silent for longest comes first.
fn voters_by_silence<'a>(observed: &'a LeaderView, voters: &'a BTreeSet<u64>) -> Vec<(u64, &'a Peer)> {
    let others = voters.iter().filter(|id| **id != observed.me);
    let mut others: Vec<_> = others.filter_map(|id| Some((*id, observed.peers.get(id)?))).collect();
    others.sort_by_key(|(id, peer)| std::cmp::Reverse((peer.silent, *id)));
    others
}

fn demote_removed(observed: &LeaderView, rules: &VotingRules, voters: &BTreeSet<u64>) -> Option<Change> {
    let leaving =
        voters_by_silence(observed, voters).into_iter().filter(|(id, _)| observed.removed.contains(id));
    leaving
        .map(|(id, _)| voters_without(observed, rules, voters, id))
        .find_map(|rest| voter_change_if_safe(observed, rules, voters, rest))
}

fn replace_removed_leader(
    observed: &LeaderView,
    rules: &VotingRules,
    voters: &BTreeSet<u64>,
) -> Option<Change> {
    if !observed.removed.contains(&observed.me) {
        return None;
    }
    if successor(observed, rules).is_some() {
        return Some(Change::HandOver);
    }
    // Nobody can take over. Promote a learner first.
    let spare = promotable_learners(observed, rules, voters).first().copied()?;
    voter_change_if_safe(observed, rules, voters, voters.iter().copied().chain([spare]).collect())
}

fn replace_dead(observed: &LeaderView, rules: &VotingRules, voters: &BTreeSet<u64>) -> Option<Change> {
    let dead =
        voters_by_silence(observed, voters).into_iter().filter(|(_, peer)| peer.silent >= rules.dead_after);
    let rests = dead.map(|(id, _)| voters_without(observed, rules, voters, id));
    rests
        .filter(|rest| rest.len() == voters.len() || voters.len() > MIN_FAULT_TOLERANT_VOTERS)
        .find_map(|rest| voter_change_if_safe(observed, rules, voters, rest))
}

fn demote_surplus(observed: &LeaderView, rules: &VotingRules, voters: &BTreeSet<u64>) -> Option<Change> {
    if voters.len() <= rules.max_voters.max(rules.spared_voters) {
        return None;
    }
    let (worst, _) = *voters_by_silence(observed, voters).first()?;
    voter_change_if_safe(observed, rules, voters, voters.iter().copied().filter(|id| *id != worst).collect())
}

/// Keeps the number of voters odd: four voters tolerate no more failures than three.
fn promote(observed: &LeaderView, rules: &VotingRules, voters: &BTreeSet<u64>) -> Option<Change> {
    let wanted = 1 + voters.len() % 2;
    let chosen = promotable_learners(observed, rules, voters);
    if chosen.len() < wanted || voters.len() + wanted > rules.max_voters {
        return None;
    }
    voter_change_if_safe(
        observed,
        rules,
        voters,
        voters.iter().copied().chain(chosen.into_iter().take(wanted)).collect(),
    )
}

/// The voters without `id`. A learner takes its place if one is available and needed.
fn voters_without(
    observed: &LeaderView,
    rules: &VotingRules,
    voters: &BTreeSet<u64>,
    id: u64,
) -> BTreeSet<u64> {
    let mut rest: BTreeSet<u64> = voters.iter().copied().filter(|voter| *voter != id).collect();
    if rest.len() < rules.max_voters {
        rest.extend(promotable_learners(observed, rules, voters).first());
    }
    rest
}

/// Learners that may vote. The most complete logs come first.
fn promotable_learners(observed: &LeaderView, rules: &VotingRules, voters: &BTreeSet<u64>) -> Vec<u64> {
    let fit = |(id, peer): &(&u64, &Peer)| {
        !voters.contains(id)
            && !observed.removed.contains(id)
            && peer.caught_up_for >= rules.settle
            && is_caught_up(peer, rules)
    };
    let mut promotable_learners: Vec<_> = observed.peers.iter().filter(fit).collect();
    promotable_learners.sort_by_key(|(id, peer)| (peer.behind, **id));
    promotable_learners.into_iter().map(|(id, _)| *id).collect()
}

/// Whether the member is reachable and near the end of the log.
pub(crate) fn is_caught_up(peer: &Peer, rules: &VotingRules) -> bool {
    peer.silent <= rules.reachable_within && peer.behind <= MAX_CAUGHT_UP_LAG
}

fn is_reachable(observed: &LeaderView, rules: &VotingRules, id: u64) -> bool {
    id == observed.me || observed.peers.get(&id).is_some_and(|peer| peer.silent <= rules.reachable_within)
}

fn voter_change_if_safe(
    observed: &LeaderView,
    rules: &VotingRules,
    old: &BTreeSet<u64>,
    new: BTreeSet<u64>,
) -> Option<Change> {
    let safe = *old != new && new.contains(&observed.me);
    (safe && has_quorum(observed, rules, old) && has_quorum(observed, rules, &new))
        .then_some(Change::Voters(new))
}

/// Whether more than half of these voters are reachable.
fn has_quorum(observed: &LeaderView, rules: &VotingRules, voters: &BTreeSet<u64>) -> bool {
    voters.iter().filter(|id| is_reachable(observed, rules, **id)).count() > voters.len() / 2
}

/// The next leader: a reachable voter that is not to be removed and has the most complete log.
pub(crate) fn successor(observed: &LeaderView, rules: &VotingRules) -> Option<u64> {
    let voters: BTreeSet<u64> = observed.configs.iter().flatten().copied().collect();
    let fit = voters.iter().filter(|id| {
        **id != observed.me && !observed.removed.contains(id) && is_reachable(observed, rules, **id)
    });
    fit.min_by_key(|id| (observed.peers.get(id).map_or(u64::MAX, |peer| peer.behind), **id)).copied()
}

/// The reason why a member cannot be removed now, if there is one.
pub(crate) fn removal_objection(observed: &LeaderView, rules: &VotingRules, id: u64) -> Option<String> {
    let voters: BTreeSet<u64> = observed.configs.iter().flatten().copied().collect();
    if !voters.contains(&id) {
        return None;
    }
    let rest = voters_without(observed, rules, &voters, id);
    if rest.is_empty() {
        return Some("it is the only voter, and a cluster needs at least one".to_owned());
    }
    if has_quorum(observed, rules, &rest) {
        return None;
    }
    let there = rest.iter().filter(|id| is_reachable(observed, rules, **id)).count();
    let missing: Vec<_> = rest
        .iter()
        .filter(|id| !is_reachable(observed, rules, **id))
        .filter_map(|id| observed.peers.get(id))
        .map(|peer| peer.address.name.clone())
        .collect();
    Some(format!(
        "only {there} of the {} remaining voters can be reached, which is not a majority; bring {} back, or \
         remove it first",
        rest.len(),
        missing.join(", ")
    ))
}

#[cfg(test)]
mod tests;
