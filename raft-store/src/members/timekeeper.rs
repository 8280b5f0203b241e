//! Keeps this node's cluster clock set (docs/adr/0053). The leader reads the voters' clocks and takes the
//! time on which most of them agree. The other peers take the leader's time.
//!
//! Each node has two clocks: its *machine's* wall clock, which may be wrong, and the *cluster clock*, which
//! shows the agreed time. Two clocks *agree* if they differ by at most `clock::TOLERANCE_MILLIS`.

use std::collections::BTreeMap;
use std::sync::Arc;

use domain::Timestamp;
use futures::future::join_all;
use state_machine::SetTime;
use tokio::time::{Instant, timeout};

use super::Members;
use crate::connection::Connection;
use crate::planted::{self, Bug};
use crate::types::NodeAddress;
use crate::wire::{Clocks, Request, Response};
use clock::{Clock as _, MAX_READING_TIME, Reading, agree};

/// The connections to the members whose clocks were read last, kept for the next round.
type Connections = BTreeMap<u64, (NodeAddress, Connection)>;

/// Sets the clock once per election timeout, and whenever the leader changes. Runs until the store shuts
/// down.
pub(crate) async fn run(members: Arc<Members>) {
    let mut leadership = members.leadership.clone();
    let mut connections = Connections::new();

    loop {
        let current = leadership.borrow_and_update().clone();
        let is_set = match current.leader {
            Some(_) if current.is_me => members.set_time_by_majority(&mut connections).await,
            Some(leader) => members.take_time_of_leader(&mut connections, leader).await,
            None => false,
        };

        // Until the clock is set for the first time, retry sooner.
        let retry_soon = !is_set && members.clock.confirmed_time().is_none();
        let pause = if retry_soon { members.timings.heartbeat } else { members.timings.election };

        if let Ok(Err(_closed)) = timeout(pause, leadership.changed()).await {
            return;
        }
    }
}

impl Members {
    /// Sets the clock to the leader's cluster time. Returns false if the leader gave none.
    async fn take_time_of_leader(&self, connections: &mut Connections, leader: (u64, NodeAddress)) -> bool {
        let readings = self.read_clocks(connections, vec![leader], |clocks| clocks.cluster).await;
        let Some(reading) = readings.first() else { return false };

        self.clock.set(*reading);
        true
    }

    /// Sets the leader's clock from the voters' machines. Returns false if too few of them have answered.
    async fn set_time_by_majority(&self, connections: &mut Connections) -> bool {
        let membership = self.metrics().membership_config;
        let voters = Vec::from_iter(membership.voter_ids());
        // A sole voter does not decide alone: the learners that answer count, too.
        let deciding = membership.nodes().filter(|(id, _)| voters.len() == 1 || voters.contains(id));
        let others = deciding.filter(|(id, _)| **id != self.id()).map(|(id, address)| (*id, address.clone()));
        let readings = self.read_clocks(connections, others.collect(), |clocks| Some(clocks.machine)).await;
        let mut times = vec![self.clock.machine_time()];
        times.extend(readings.into_iter().map(Reading::now));

        let state = self.view.current().state.clone();
        let previous = self.clock.confirmed_time().unwrap_or(state.now);
        let Some(time) = choose(&times, voters.len(), previous) else {
            return false;
        };

        self.clock.set(Reading::taken_now(time));

        // The replicated state has a time of its own, `state.now`, which only log entries move. If that time
        // is far from the clock, commit an entry that sets it.
        let to = self.clock.now();
        let is_committed = state.needs_time(to) && self.commit_command(SetTime { to }.into()).await;
        if is_committed && to < state.now {
            let by = common::duration::format(state.now.millis_since(to));
            tracing::warn!(by, "set the cluster's time back: it was ahead of the voters' clocks");
        }
        true
    }

    /// Returns a reading for each of these members that answers in time. `pick` chooses which of a member's
    /// clocks is read.
    async fn read_clocks(
        &self,
        connections: &mut Connections,
        members: Vec<(u64, NodeAddress)>,
        pick: fn(Clocks) -> Option<Timestamp>,
    ) -> Vec<Reading> {
        connections.retain(|id, (address, _)| {
            members.iter().any(|(member_id, member_address)| member_id == id && member_address == address)
        });

        for (id, address) in members {
            connections
                .entry(id)
                .or_insert_with(|| (address.clone(), Connection::new(self.connector.clone(), id, address)));
        }

        let readings = connections.values_mut().map(|(_, connection)| read_clock(connection, pick));
        join_all(readings).await.into_iter().flatten().collect()
    }
}

async fn read_clock(connection: &mut Connection, pick: fn(Clocks) -> Option<Timestamp>) -> Option<Reading> {
    connection.connect().await.ok()?;

    let asked = Instant::now();
    match connection.call(&Request::Clocks, MAX_READING_TIME).await {
        Ok(Response::Clocks(clocks)) => Reading::from_answer(pick(clocks)?, asked),
        _ => None,
    }
}

/// Chooses the cluster's time from what the machines' clocks show. `times` begins with the leader's.
///
/// A time wins if a majority agrees with it. Otherwise the time nearest to the `previous` cluster time wins,
/// because that clock has not jumped. Returns None if the answers are no majority of the `voters`.
pub fn choose(times: &[Timestamp], voters: usize, previous: Timestamp) -> Option<Timestamp> {
    if planted::is(Bug::LeadByOwnClock) {
        return times.first().copied();
    }

    if times.len() * 2 <= voters {
        return None;
    }

    let agreeing = |time: Timestamp| times.iter().filter(|other| agree(time, **other)).count();
    // The learners of a sole voter make `times` longer than the number of voters.
    let electorate = times.len().max(voters);
    let of_majority = times.iter().find(|time| agreeing(**time) * 2 > electorate);
    of_majority.or_else(|| times.iter().min_by_key(|time| time.0.abs_diff(previous.0))).copied()
}
