//! Tests the links between peers, and measures their round trips (docs/adr/0101).
//!
//! Each voter tests its link to every other voter, and a learner its link to the leader. A *test* does what a
//! change needs: it opens a new link, and sends a large message both ways.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use common::tasks::{PROOF_INTERVAL, SLOWEST_PROOF, Task};
use domain::NodeId;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, MissedTickBehavior};

use super::Members;
use crate::connection::{CallError, Connection, unexpected};
use crate::types::NodeAddress;
use crate::wire::{Request, Response};

/// More than fits into one packet, even a jumbo frame.
const ECHO_BYTES: usize = 12_000;
/// A link's round trip is the shortest of this many, because a busy machine only ever adds time.
const SAMPLES: usize = 3;
/// A link counts as broken when no test has passed for this long.
const BROKEN_AFTER: Duration = Duration::from_secs(10);

/// What is wrong with the link from one peer to another. Sent between nodes, so variants are only appended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkFault {
    /// Holds the error of the last test.
    Broken(String),
    /// The round trip is too long for `raft.election_ms`.
    Slow { round_trip_millis: u64 },
}

/// The results of the tests, by the id of the other node.
#[derive(Debug, Default)]
pub(crate) struct Links(Mutex<BTreeMap<u64, Link>>);

#[derive(Debug)]
struct Link {
    first_tested_at: Instant,
    /// When the last test passed. Its steps have time limits, which follow `raft.election_ms`.
    passed_at: Option<Instant>,
    /// When the other node's last test arrived here.
    called_at: Option<Instant>,
    /// None if the last test has passed.
    error: Option<String>,
    round_trips: VecDeque<Duration>,
}

impl Link {
    fn new() -> Self {
        Self {
            first_tested_at: Instant::now(),
            passed_at: None,
            called_at: None,
            error: None,
            round_trips: VecDeque::new(),
        }
    }

    /// Returns zero until there are enough samples.
    fn round_trip(&self) -> Duration {
        let shortest = self.round_trips.iter().min().filter(|_| self.round_trips.len() == SAMPLES);
        shortest.copied().unwrap_or_default()
    }

    fn fault(&self, longest_round_trip: Duration) -> Option<LinkFault> {
        let is_broken = self.passed_at.unwrap_or(self.first_tested_at).elapsed() >= BROKEN_AFTER;
        if let Some(error) = self.error.as_ref().filter(|_| is_broken) {
            return Some(LinkFault::Broken(error.clone()));
        }

        let round_trip_millis = self.round_trip().as_millis() as u64;
        (self.round_trip() > longest_round_trip).then_some(LinkFault::Slow { round_trip_millis })
    }
}

impl Links {
    pub(crate) fn record_call(&self, from: u64) {
        self.update(from, |link| link.called_at = Some(Instant::now()));
    }

    /// Returns false after a failed test, and while one hangs.
    pub(super) fn has_just_passed(&self, to: u64) -> bool {
        let passed_at =
            self.0.lock().get(&to).filter(|link| link.error.is_none()).and_then(|link| link.passed_at);
        passed_at.is_some_and(|at| at.elapsed() < 2 * PROOF_INTERVAL)
    }

    pub(super) fn round_trip(&self, to: u64) -> Duration {
        self.0.lock().get(&to).map(Link::round_trip).unwrap_or_default()
    }

    pub(crate) fn longest_round_trip(&self) -> Duration {
        self.0.lock().values().map(Link::round_trip).max().unwrap_or_default()
    }

    /// Does nothing for a node that this one does not test.
    fn update(&self, id: u64, change: impl FnOnce(&mut Link)) {
        if let Some(link) = self.0.lock().get_mut(&id) {
            change(link);
        }
    }

    fn keep_only(&self, targets: &BTreeMap<u64, NodeAddress>) {
        let mut links = self.0.lock();
        links.retain(|id, _| targets.contains_key(id));
        for id in targets.keys() {
            links.entry(*id).or_insert_with(Link::new);
        }
    }
}

/// Tests the links, and proves with the results that this node can make changes. Never returns.
pub(crate) async fn run(members: Arc<Members>) {
    let mut rounds = tokio::time::interval(PROOF_INTERVAL);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut tests = FuturesUnordered::new();
    let mut under_test = BTreeSet::new();
    let mut proven_term = None;

    loop {
        tokio::select! {
            biased;
            Some(id) = tests.next() => drop(under_test.remove(&id)),
            _ = rounds.tick() => {
                let targets = members.link_targets();
                members.links.keep_only(&targets);
                members.spares.retain(|id| targets.contains_key(&id));
                for (id, address) in targets.into_iter().filter(|(id, _)| under_test.insert(*id)) {
                    tests.push(members.test_link(id, address));
                }
            }
        }

        members.prove_changes(&mut proven_term);
    }
}

impl Members {
    pub(crate) fn link_faults(&self) -> Vec<(NodeId, LinkFault)> {
        let links = self.links.0.lock();
        let longest = self.timings.longest_round_trip();
        links.iter().filter_map(|(id, link)| Some((NodeId(*id), link.fault(longest)?))).collect()
    }

    fn link_targets(&self) -> BTreeMap<u64, NodeAddress> {
        let metrics = self.metrics();
        let voters = BTreeSet::from_iter(metrics.membership_config.voter_ids());
        let is_target = |id: u64| {
            let are_both_voters = voters.contains(&id) && voters.contains(&self.id());
            id != self.id() && (are_both_voters || metrics.current_leader == Some(id))
        };

        let targets = metrics.membership_config.nodes().filter(|(id, _)| is_target(**id));
        targets.map(|(id, address)| (*id, address.clone())).collect()
    }

    /// Returns `id`.
    async fn test_link(&self, id: u64, address: NodeAddress) -> u64 {
        let mut connection = Connection::new(self.connector.clone(), id, address);
        let tested = self.exchange_test_messages(id, &mut connection).await;
        if tested.is_ok() {
            self.spares.put(id, connection);
        }

        self.links.update(id, |link| {
            link.passed_at = link.passed_at.max(tested.is_ok().then(Instant::now));
            link.error = tested.err().map(|error| error.to_string());
        });
        id
    }

    async fn exchange_test_messages(&self, id: u64, connection: &mut Connection) -> io::Result<()> {
        let limit = self.connector.connect_timeout;
        connection.connect().await?;

        // Every release answers this request without waiting for Raft or for its disk.
        let asked = Instant::now();
        connection.call(&Request::Clocks, limit).await.map_err(CallError::into_io)?;
        self.links.update(id, |link| {
            link.round_trips.push_front(asked.elapsed());
            link.round_trips.truncate(SAMPLES);
        });

        match connection.call(&Request::Echo(".".repeat(ECHO_BYTES)), limit).await {
            Ok(Response::Echo(_)) => Ok(()),
            Ok(other) => Err(unexpected(other)),
            Err(error) => {
                let why = error.into_io();
                Err(io::Error::other(format!("a small message passes, but a large one does not: {why}")))
            }
        }
    }

    /// Records the age of the proof that this node can make changes. `proven_term` is the term of the last call.
    fn prove_changes(&self, proven_term: &mut Option<u64>) {
        let leadership = self.leadership.borrow().clone();
        // No link is to blame for the time without a leader or a quorum, or for the faults of an earlier leader.
        let is_new_term = proven_term.replace(leadership.term) != Some(leadership.term);
        if is_new_term || leadership.leader.is_none() || self.is_cut_off() {
            self.tasks.excuse_proof(Task::ChangeProof);
        }

        let Some((leader, address)) = leadership.leader else { return };
        let (proven_at, failure) = if leadership.is_me {
            let why = "it leads, but has no working links with a majority of the voters";
            (self.last_contact_with_quorum(), Some(why.to_owned()))
        } else {
            let links = self.links.0.lock();
            let Some(link) = links.get(&leader) else { return };
            let why = |error| format!("it cannot call the leader {}: {error}", address.name);
            (link.passed_at, link.error.as_ref().map(why))
        };

        let age = proven_at.map(|at| at.elapsed()).filter(|age| *age <= SLOWEST_PROOF);
        match (age, failure) {
            (Some(age), _) => self.tasks.record_proof(Task::ChangeProof, age),
            (None, Some(why)) => self.tasks.record_failure(Task::ChangeProof, "", &why),
            (None, None) => {}
        }
    }

    /// Returns when the links with a majority of the voters last passed their tests in both directions.
    fn last_contact_with_quorum(&self) -> Option<Instant> {
        let voters = Vec::from_iter(self.metrics().membership_config.voter_ids());
        let links = self.links.0.lock();

        let contact_with = |id: &u64| {
            if *id == self.id() {
                return Some(Instant::now());
            }
            let link = links.get(id).filter(|link| link.round_trip() <= self.timings.longest_round_trip())?;
            link.passed_at.min(link.called_at)
        };

        let mut contacts = Vec::from_iter(voters.iter().filter_map(contact_with));
        contacts.sort_unstable_by(|a, b| b.cmp(a));
        contacts.get(voters.len() / 2).copied()
    }
}
