//! Checks that a node that cannot reach a quorum says so. `troupe health` reports what is checked here.

use std::collections::{BTreeMap, BTreeSet};

use crate::counts::Counts;
use crate::network::SimNetwork;
use crate::node::SimNode;

const LOOK_INTERVAL_MILLIS: u64 = 20;
/// A node needs a few election timeouts to notice, and its clock may run at half the true rate.
const NOTICE_MILLIS: u64 = 3000;

#[derive(Debug, Default)]
pub struct HealthChecker {
    /// For each process, the time since which it has run without a quorum in reach.
    cut_off_since: BTreeMap<u64, u64>,
}

impl HealthChecker {
    /// Call when a link comes back. A node may then hear a leader between two looks.
    pub fn start_over(&mut self) {
        self.cut_off_since.clear();
    }

    pub fn look(
        &mut self,
        now: u64,
        nodes: &[SimNode],
        network: &SimNetwork,
        counts: &Counts,
    ) -> Result<(), String> {
        if !now.is_multiple_of(LOOK_INTERVAL_MILLIS) {
            return Ok(());
        }
        let before = std::mem::take(&mut self.cut_off_since);
        let running = Vec::from_iter(nodes.iter().filter(|node| node.paused_until <= now));
        for node in &running {
            let Some((process, store)) = node.process.as_ref().zip(node.store()) else { continue };
            let reached = reached_from(node, &running, network);
            let is_reached = |id| reached.iter().any(|index| nodes[*index].id == Some(id));
            let voters = store.status().voters;
            let has_quorum = 2 * voters.iter().filter(|id| is_reached(**id)).count() > voters.len();
            let leader = node.live_leader();
            // A follower that reaches its leader learns of a lost quorum from that leader's report.
            if has_quorum || leader.is_some_and(|id| node.id != Some(id) && is_reached(id)) {
                continue;
            }
            let since = before.get(&process.life).copied().unwrap_or(now);
            self.cut_off_since.insert(process.life, since);
            if now - since == NOTICE_MILLIS {
                counts.add("health: asked without a quorum");
            }
            if let Some(leader) = leader.filter(|_| now - since >= NOTICE_MILLIS) {
                return Err(format!(
                    "n{} has reached no quorum for {} ms, but still names the leader {leader}",
                    node.index,
                    now - since
                ));
            }
        }
        Ok(())
    }
}

/// Returns the indexes of the processes that data from or to a node can reach, also through other nodes.
fn reached_from(node: &SimNode, running: &[&SimNode], network: &SimNetwork) -> BTreeSet<usize> {
    let mut reached = BTreeSet::from([node.index]);
    let mut unvisited = vec![node.index];
    while let Some(from) = unvisited.pop() {
        for other in running.iter().filter(|other| other.process.is_some()) {
            if network.connects(from, other.index) && reached.insert(other.index) {
                unvisited.push(other.index);
            }
        }
    }
    reached
}
