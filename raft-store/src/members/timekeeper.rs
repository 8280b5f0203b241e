//! Sets this node's cluster clock (docs/adr/0053). The leader takes the time of most voters' machines, and the other
//! peers take the leader's.

use std::collections::BTreeMap;
use std::sync::Arc;

use domain::{Capability, Timestamp};
use futures::future::join_all;
use state_machine::SetTime;
use tokio::time::{Instant, timeout};

use super::Members;
use crate::clock::{Clock as _, MAX_READING_TIME, Reading, agree};
use crate::connection::Connection;
use crate::planted::{self, Bug};
use crate::types::NodeAddress;
use crate::wire::{Clocks, Request, Response};

/// The links to the members whose clocks were read last.
type Links = BTreeMap<u64, (NodeAddress, Connection)>;

pub(crate) async fn run(members: Arc<Members>) {
    let mut leadership = members.leadership.clone();
    let mut links = Links::new();
    loop {
        let current = leadership.borrow_and_update().clone();
        let has_leader = current.leader.is_some();
        let is_set = match current.leader {
            Some(_) if current.is_me => members.set_time_by_majority(&mut links).await,
            Some(leader) => members.take_time_of_leader(&mut links, leader).await,
            None => false,
        };
        // A leader of release 0.3 closes the link at each question.
        let may_be_refused = !members.view.current().state.release.has(Capability::ClusterTime) && has_leader;
        let pause = if is_set || may_be_refused || members.clock.confirmed_time().is_some() {
            members.timings.election
        } else {
            members.timings.heartbeat
        };
        if let Ok(Err(_closed)) = timeout(pause, leadership.changed()).await {
            return;
        }
    }
}

impl Members {
    async fn take_time_of_leader(&self, links: &mut Links, leader: (u64, NodeAddress)) -> bool {
        let readings = self.read_clocks(links, vec![leader], |clocks| clocks.cluster).await;
        readings.first().map(|reading| self.clock.set(*reading)).is_some()
    }

    async fn set_time_by_majority(&self, links: &mut Links) -> bool {
        let membership = self.metrics().membership_config;
        let voters = Vec::from_iter(membership.voter_ids());
        // A sole voter does not decide alone: the learners that answer count, too.
        let deciding = membership.nodes().filter(|(id, _)| voters.len() == 1 || voters.contains(id));
        let others = deciding.filter(|(id, _)| **id != self.id()).map(|(id, address)| (*id, address.clone()));
        let readings = self.read_clocks(links, others.collect(), |clocks| Some(clocks.machine)).await;
        let times = Vec::from_iter(
            [self.clock.machine_time()].into_iter().chain(readings.into_iter().map(Reading::now)),
        );
        let state = self.view.current().state.clone();
        let so_far = self.clock.confirmed_time().unwrap_or(state.now);
        let Some(time) = choose(&times, voters.len(), so_far) else {
            // Members of release 0.3 do not answer. The cluster must go on without their clocks.
            if !state.release.has(Capability::ClusterTime) {
                self.clock.set(Reading::taken_now(self.clock.now()));
            }
            return false;
        };
        self.clock.set(Reading::taken_now(time));
        let to = self.clock.now();
        if state.needs_time(to) && self.commit_command(SetTime { to }.into()).await && to < state.now {
            let by = common::duration::format(state.now.millis_since(to));
            tracing::warn!(by, "set the cluster's time back: it was ahead of the voters' clocks");
        }
        true
    }

    /// Returns a reading for each of these members that answers in time.
    async fn read_clocks(
        &self,
        links: &mut Links,
        members: Vec<(u64, NodeAddress)>,
        wanted: fn(Clocks) -> Option<Timestamp>,
    ) -> Vec<Reading> {
        links.retain(|id, (address, _)| {
            members.iter().any(|(other, current)| other == id && current == address)
        });
        for (id, address) in members {
            links
                .entry(id)
                .or_insert_with(|| (address.clone(), Connection::new(self.caller.clone(), id, address)));
        }
        let readings = links.values_mut().map(|(_, connection)| read_clock(connection, wanted));
        join_all(readings).await.into_iter().flatten().collect()
    }
}

async fn read_clock(connection: &mut Connection, wanted: fn(Clocks) -> Option<Timestamp>) -> Option<Reading> {
    let asked = Instant::now();
    match timeout(MAX_READING_TIME, connection.call(&Request::Clocks, MAX_READING_TIME)).await {
        Ok(Ok(Response::Clocks(clocks))) => Reading::from_answer(wanted(clocks)?, asked),
        _ => None,
    }
}

/// Returns the cluster's time, given what the machines' clocks show, the leader's first. Without a majority for one
/// time, the clock that is nearest to the time `so_far` wins. None if no majority of the `voters` has answered.
pub fn choose(times: &[Timestamp], voters: usize, so_far: Timestamp) -> Option<Timestamp> {
    if planted::is(Bug::LeadByOwnClock) {
        return times.first().copied();
    }
    if times.len() * 2 <= voters {
        return None;
    }
    let support = |time: Timestamp| times.iter().filter(|other| agree(time, **other)).count();
    let of_majority = times.iter().find(|time| support(**time) * 2 > times.len().max(voters));
    of_majority.or_else(|| times.iter().min_by_key(|time| time.0.abs_diff(so_far.0))).copied()
}
