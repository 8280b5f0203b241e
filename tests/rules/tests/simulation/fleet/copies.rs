//! Starts copies of peers and workers, and stands in for the pings that find them. What a ping cannot tell is left to
//! the real rules of the state.

use std::collections::BTreeSet;

use cluster_state::ClusterState;
use domain::{BootId, NodeId};
use state_machine::{Command, LinkWorker, NodeRegistration};

use super::host::Host;
use super::{LEASE, World};

pub enum Admission {
    Admitted,
    Waiting,
    Refused,
}

fn current_boot(state: &ClusterState, node: NodeId) -> Option<BootId> {
    match state.workers.get(&node) {
        Some(worker) => *worker.boot,
        None => state.nodes.get(&node).map(|known| known.boot),
    }
}

impl World {
    pub(super) fn start_copy(&mut self) {
        let home = self.new_number() as u32;
        let at = self.draw.within(0..=self.hosts.len() as u64 - 1) as usize;
        let host = self.hosts.values_mut().nth(at).expect("it is there");
        let Some(copy) = host.copy(BootId::new(home, 1)) else { return };
        // The hard case: nobody can tell whether the first process still runs. The only peer is the leader.
        if self.draw.one_in(2) && !self.log.state.is_only_peer(host.facts.node) {
            host.cut_until = self.now + self.draw.within(1..=2 * LEASE);
        }
        self.copies.push(copy);
    }

    pub(super) fn step_hosts(&mut self) {
        let reachable = self.hosts.values().chain(&self.copies).filter(|host| host.cut_until <= self.now);
        self.answering = BTreeSet::from_iter(reachable.map(|host| (host.facts.node, host.facts.boot)));
        let mut hosts = std::mem::take(&mut self.hosts);
        hosts.retain(|_, host| host.step(self));
        self.hosts = hosts;
        for mut copy in std::mem::take(&mut self.copies) {
            if !copy.step(self) {
                continue;
            }
            if self.hosts.contains_key(&copy.facts.name) {
                self.copies.push(copy);
            } else {
                self.log.note("copy outlived the first");
                self.hosts.insert(copy.facts.name.clone(), copy);
            }
        }
    }

    pub(super) fn admit(&mut self, facts: &NodeRegistration) -> Admission {
        let NodeRegistration { node, boot, .. } = *facts;
        let current = current_boot(&self.log.state, node);
        if current == Some(boot) || self.log.state.removed.contains(&node) {
            return Admission::Admitted;
        }
        let is_running = current.is_some_and(|current| self.answering.contains(&(node, current)));
        if is_running && !self.fails(4) {
            self.log.note("copy refused");
            return Admission::Refused;
        }
        let claim: Command = if self.log.state.is_worker(node) {
            self.link(facts).into()
        } else {
            Command::RegisterNode(facts.clone())
        };
        let is_accepted = self.log.apply(claim);
        self.log.note_if(!is_accepted, "copy waited");
        self.log.note_if(is_accepted && is_running, "copy took over after a lost ping");
        Admission::Waiting
    }

    pub(super) fn link(&mut self, facts: &NodeRegistration) -> LinkWorker {
        let claim = self.log.state.claim_of(facts.node, facts.boot).into();
        LinkWorker { worker: facts.node, peer: NodeId(self.draw.within(1..=self.peers)), claim }
    }

    pub(super) fn note_start(&mut self, host: &Host, attempt: domain::AttemptId) {
        assert!(self.started.insert(attempt), "{attempt} was started again, by {:?}", host.facts.boot);
    }
}
