//! Decides the next membership change, as a pure function of the leader's view of the members.
//!
//! [`decide`] tries the rules in order of urgency, and the first that finds a change wins. Every change of
//! voters must pass [`voter_change_if_safe`]. See docs/adr/0010.
//!
//! A member is *reachable* if the leader has heard from it within `reachable_within`, and *dead* if the
//! leader has not for `dead_after`. During *joint consensus*, Raft changes from one set of voters to another,
//! and needs a majority of both.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cluster_state::ClusterState;
use domain::settings::{DEAD_AFTER_MS, MAX_VOTERS};

use crate::types::NodeAddress;

/// With this many voters or fewer, a dead voter is demoted only if a learner can replace it. Demoting alone
/// gains nothing: two voters tolerate no more failures than three with one dead.
pub(super) const MIN_FAULT_TOLERANT_VOTERS: usize = 3;

/// The voting limits from this node's configuration. The leader combines them with the other nodes' values in
/// [`VotingRules::with_cluster_settings`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Voting {
    /// The largest number of voters: odd, 1 to 7. All other members are learners.
    pub max_voters: usize,
    /// A voter that has been unreachable for this long is replaced.
    pub dead_after: Duration,
}

impl Default for Voting {
    fn default() -> Self {
        Self { max_voters: 5, dead_after: Duration::from_secs(600) }
    }
}

/// The limits and timeouts by which the leader promotes and demotes members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VotingRules {
    pub max_voters: usize,
    /// True while the peers do not agree on `max_voters`. Then surplus voters stay.
    pub spares_voters: bool,
    pub dead_after: Duration,
    /// A member counts as reachable if the leader heard from it within this time.
    pub reachable_within: Duration,
    /// How long a learner must have been reachable and caught up before it may vote.
    pub settle: Duration,
}

impl VotingRules {
    /// Builds the rules from this node's settings. `reachable_within` and `settle` are multiples of
    /// `heartbeat`.
    pub fn new(voting: Voting, heartbeat: Duration) -> Self {
        let Voting { max_voters, dead_after } = voting;
        // The answer to a heartbeat can be two round trips old when the next one arrives.
        let reachable_within = heartbeat * 7;
        let settle = heartbeat * 20;
        Self { max_voters, spares_voters: false, dead_after, reachable_within, settle }
    }

    /// Applies the cluster-wide settings, so that one node's configuration cannot cause a voter's demotion.
    pub fn with_cluster_settings(self, state: &ClusterState) -> Self {
        let own = self.max_voters as u64;
        Self {
            max_voters: state.agreed_setting(&MAX_VOTERS).unwrap_or(own) as usize,
            spares_voters: state.setting_for_deletion(&MAX_VOTERS, own).is_none(),
            dead_after: state.agreed_setting(&DEAD_AFTER_MS).map_or(self.dead_after, Duration::from_millis),
            ..self
        }
    }
}

/// What the leader knows about one member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    pub address: NodeAddress,
    /// The time since the leader last heard from the member. Zero for the leader itself.
    pub silent_for: Duration,
    /// Whether the member has answered this leader at all. Until then, `silent_for` counts from when this
    /// leader first saw the member, which is usually its election.
    pub has_answered: bool,
    /// How many log entries the member lags behind the leader.
    pub behind: u64,
    /// Whether the member has stored what was committed a moment ago, and proves its progress.
    pub keeps_up: bool,
    /// How long the member has been continuously reachable and caught up.
    pub caught_up_for: Duration,
    /// Whether the member has received the log entry that removes it.
    pub knows_removal: bool,
}

/// What the leader knows about the members: the input for deciding on a membership change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderView {
    pub me: u64,
    /// The voter sets: normally one, and two during joint consensus.
    pub configs: Vec<BTreeSet<u64>>,
    /// Every node in Raft's membership, including the leader.
    pub peers: BTreeMap<u64, Peer>,
    /// Whether the last membership change is committed.
    pub settled: bool,
    /// Nodes that were admitted with a join token but are not in Raft's membership yet.
    pub admitted: BTreeMap<u64, NodeAddress>,
    /// The addresses that members have announced, whether or not the membership has them yet.
    pub announced_addresses: BTreeMap<u64, String>,
    /// Members whose removal is committed in the replicated state.
    pub removed: BTreeSet<u64>,
}

impl LeaderView {
    /// Returns every node that votes. During joint consensus, these are the old voters and the new ones.
    pub(crate) fn voters(&self) -> BTreeSet<u64> {
        self.configs.iter().flatten().copied().collect()
    }
}

/// One step towards the membership that the cluster should have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Completes a joint consensus change that an earlier leader left unfinished.
    Flatten,
    /// Records a member's new address.
    Readdress(u64, NodeAddress),
    /// Adds a learner.
    Add(u64, NodeAddress),
    /// Replaces the set of voters. Demoted voters stay as learners.
    Voters(BTreeSet<u64>),
    /// Takes a removed learner out of Raft's membership.
    Drop(u64),
    /// Makes another voter lead, because the leader's own removal is committed and it never demotes itself.
    HandOver,
}

/// Returns the next membership change. Returns None if none is needed or the last one is still uncommitted.
pub fn decide(observed: &LeaderView, rules: &VotingRules) -> Option<Change> {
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

/// Drops a removed learner once it has received its removal entry, so that it can stop by itself. An
/// unreachable learner is dropped without waiting.
fn drop_removed(observed: &LeaderView, rules: &VotingRules, voters: &BTreeSet<u64>) -> Option<Change> {
    let is_removed_learner = |id: &u64| !voters.contains(id) && observed.removed.contains(id);
    let may_drop = |peer: &Peer| peer.knows_removal || peer.silent_for > rules.reachable_within;

    let (id, _) = observed.peers.iter().find(|(id, peer)| is_removed_learner(id) && may_drop(peer))?;
    Some(Change::Drop(*id))
}

/// Adds an admitted node as a learner.
fn add(observed: &LeaderView) -> Option<Change> {
    let is_new = |id: &u64| !observed.peers.contains_key(id) && !observed.removed.contains(id);
    let (id, address) = observed.admitted.iter().find(|(id, _)| is_new(id))?;
    Some(Change::Add(*id, address.clone()))
}

fn change_voters(observed: &LeaderView, rules: &VotingRules, voters: &BTreeSet<u64>) -> Option<Change> {
    demote_removed(observed, rules, voters)
        .or_else(|| replace_removed_leader(observed, rules, voters))
        .or_else(|| replace_dead(observed, rules, voters))
        .or_else(|| demote_surplus(observed, rules, voters))
        .or_else(|| promote(observed, rules, voters))
}

/// Returns the voters other than the leader, with the longest time since last contact first.
fn voters_by_silence<'a>(observed: &'a LeaderView, voters: &'a BTreeSet<u64>) -> Vec<(u64, &'a Peer)> {
    let other_ids = voters.iter().filter(|id| **id != observed.me);
    let mut others: Vec<_> = other_ids.filter_map(|id| Some((*id, observed.peers.get(id)?))).collect();
    others.sort_by_key(|(id, peer)| std::cmp::Reverse((peer.silent_for, *id)));
    others
}

/// Takes the vote from a removed member other than the leader.
fn demote_removed(observed: &LeaderView, rules: &VotingRules, voters: &BTreeSet<u64>) -> Option<Change> {
    let mut leaving =
        voters_by_silence(observed, voters).into_iter().filter(|(id, _)| observed.removed.contains(id));

    leaving.find_map(|(id, _)| {
        let remaining = voters_after_demoting(observed, rules, voters, id);
        voter_change_if_safe(observed, rules, voters, remaining)
    })
}

/// Lets a removed leader hand over. Its successor then demotes it.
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

    // No other voter can take over as leader, so promote a learner first.
    let learner = promotable_learners(observed, rules, voters).first().copied()?;
    let mut extended = voters.clone();
    extended.insert(learner);
    voter_change_if_safe(observed, rules, voters, extended)
}

/// Replaces a dead voter by a learner. If none is ready, demotes it only if there are voters to spare.
fn replace_dead(observed: &LeaderView, rules: &VotingRules, voters: &BTreeSet<u64>) -> Option<Change> {
    let mut dead = voters_by_silence(observed, voters)
        .into_iter()
        .filter(|(_, peer)| peer.silent_for >= rules.dead_after);

    dead.find_map(|(id, _)| {
        let remaining = voters_after_demoting(observed, rules, voters, id);
        let has_replacement = remaining.len() == voters.len();
        if !has_replacement && voters.len() <= MIN_FAULT_TOLERANT_VOTERS {
            return None;
        }
        voter_change_if_safe(observed, rules, voters, remaining)
    })
}

/// Demotes the voter that has been silent longest, if there are too many voters.
fn demote_surplus(observed: &LeaderView, rules: &VotingRules, voters: &BTreeSet<u64>) -> Option<Change> {
    if voters.len() <= rules.max_voters || rules.spares_voters {
        return None;
    }

    let (most_silent, _) = *voters_by_silence(observed, voters).first()?;
    let mut remaining = voters.clone();
    remaining.remove(&most_silent);
    voter_change_if_safe(observed, rules, voters, remaining)
}

/// Promotes one or two learners, so that the number of voters is odd. Four voters tolerate no more failures
/// than three.
fn promote(observed: &LeaderView, rules: &VotingRules, voters: &BTreeSet<u64>) -> Option<Change> {
    let wanted = if voters.len().is_multiple_of(2) { 1 } else { 2 };
    let learners = promotable_learners(observed, rules, voters);
    if learners.len() < wanted || voters.len() + wanted > rules.max_voters {
        return None;
    }

    let mut extended = voters.clone();
    extended.extend(&learners[..wanted]);
    voter_change_if_safe(observed, rules, voters, extended)
}

/// Returns the voters without `id`, plus a replacement learner if one is ready and `max_voters` allows it.
fn voters_after_demoting(
    observed: &LeaderView,
    rules: &VotingRules,
    voters: &BTreeSet<u64>,
    id: u64,
) -> BTreeSet<u64> {
    let mut remaining: BTreeSet<u64> = voters.iter().copied().filter(|voter| *voter != id).collect();
    if remaining.len() < rules.max_voters {
        remaining.extend(promotable_learners(observed, rules, voters).first());
    }

    remaining
}

/// Returns the learners that have been caught up long enough to vote, with the most complete log first.
fn promotable_learners(observed: &LeaderView, rules: &VotingRules, voters: &BTreeSet<u64>) -> Vec<u64> {
    let is_promotable = |(id, peer): &(&u64, &Peer)| {
        !voters.contains(id)
            && !observed.removed.contains(id)
            && peer.caught_up_for >= rules.settle
            && is_caught_up(peer, rules)
    };

    let mut learners: Vec<_> = observed.peers.iter().filter(is_promotable).collect();
    learners.sort_by_key(|(id, peer)| (peer.behind, **id));
    learners.into_iter().map(|(id, _)| *id).collect()
}

/// Whether the member is reachable, and could store a new entry soon.
pub(crate) fn is_caught_up(peer: &Peer, rules: &VotingRules) -> bool {
    peer.silent_for <= rules.reachable_within && peer.keeps_up
}

pub fn is_reachable(observed: &LeaderView, rules: &VotingRules, id: u64) -> bool {
    id == observed.me || observed.peers.get(&id).is_some_and(|peer| peer.silent_for <= rules.reachable_within)
}

/// Returns the change from the `old` voters to the `new` ones, if the leader stays a voter and both sets have
/// a quorum. Joint consensus needs both quorums to commit, and later changes wait for the new one.
fn voter_change_if_safe(
    observed: &LeaderView,
    rules: &VotingRules,
    old: &BTreeSet<u64>,
    new: BTreeSet<u64>,
) -> Option<Change> {
    if *old == new || !new.contains(&observed.me) {
        return None;
    }

    // At first a new leader counts every member as reachable, even its dead predecessor. A change that relied
    // on that voter would stop the cluster. So wait until each voter has answered or counts as unreachable.
    let is_undecided = |id: &u64| {
        *id != observed.me
            && is_reachable(observed, rules, *id)
            && observed.peers.get(id).is_some_and(|peer| !peer.has_answered)
    };
    if old.union(&new).any(is_undecided) {
        return None;
    }

    let both_have_quorum = has_quorum(observed, rules, old) && has_sound_quorum(observed, rules, &new);
    both_have_quorum.then_some(Change::Voters(new))
}

/// Whether more than half of these voters are reachable.
pub fn has_quorum(observed: &LeaderView, rules: &VotingRules, voters: &BTreeSet<u64>) -> bool {
    let reachable = voters.iter().filter(|id| is_reachable(observed, rules, **id)).count();
    reachable > voters.len() / 2
}

fn is_sound(observed: &LeaderView, rules: &VotingRules, id: u64) -> bool {
    id == observed.me || observed.peers.get(&id).is_some_and(|peer| is_caught_up(peer, rules))
}

fn has_sound_quorum(observed: &LeaderView, rules: &VotingRules, voters: &BTreeSet<u64>) -> bool {
    voters.iter().filter(|id| is_sound(observed, rules, **id)).count() > voters.len() / 2
}

/// Picks the next leader: the reachable voter with the most complete log, excluding this node and removed
/// members. One that does not keep up comes last, because it would stop all changes until it steps down.
pub fn successor(observed: &LeaderView, rules: &VotingRules) -> Option<u64> {
    let can_lead =
        |id: &u64| *id != observed.me && !observed.removed.contains(id) && is_reachable(observed, rules, *id);
    let lag = |id: &u64| observed.peers.get(id).map_or(u64::MAX, |peer| peer.behind);

    observed
        .voters()
        .into_iter()
        .filter(can_lead)
        .min_by_key(|id| (!is_sound(observed, rules, *id), lag(id), *id))
}

/// Returns why removing the member now would leave the cluster without a quorum. None if the removal is safe.
pub fn removal_objection(observed: &LeaderView, rules: &VotingRules, id: u64) -> Option<String> {
    let voters = observed.voters();
    if !voters.contains(&id) {
        return None;
    }

    let remaining = voters_after_demoting(observed, rules, &voters, id);
    if remaining.is_empty() {
        return Some("it is the only voter, and a cluster needs at least one".to_owned());
    }
    if has_sound_quorum(observed, rules, &remaining) {
        return None;
    }

    let sound = remaining.iter().filter(|id| is_sound(observed, rules, **id)).count();
    let missing: Vec<_> = remaining
        .iter()
        .filter(|id| !is_sound(observed, rules, **id))
        .filter_map(|id| observed.peers.get(id))
        .map(|peer| peer.address.name.clone())
        .collect();

    Some(format!(
        "only {sound} of the {} remaining voters can be reached and keep up, which is not a majority; bring {} back, or \
         remove it first",
        remaining.len(),
        missing.join(", ")
    ))
}
