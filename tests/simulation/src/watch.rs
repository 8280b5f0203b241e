//! Checks what must hold at every moment, from outside the nodes: one leader per term, one state per log
//! index, no entry applied twice or undone, and the invariants of docs/internals/invariants.md.

use std::collections::BTreeMap;

use domain::{ClusterId, LogIndex, NodeId};
use raft_store::Store;

use crate::counts::Counts;
use crate::node::SimNode;

/// A node that corrects its clock counts the time itself, and may do so at twice the true rate.
const MAX_LEAD_MILLIS: u64 = 60_000;

/// `seen` is the index at which this process was checked last.
fn check_workers(store: &Store, seen: LogIndex, counts: &Counts) -> Result<(), String> {
    let state = store.state();
    let status = store.status();
    if let Some(id) = status.voters.iter().chain(&status.learners).find(|id| state.was_worker(**id)) {
        return Err(format!("the worker {id} is a member of Raft"));
    }
    if seen == 0 || status.snapshot > seen {
        counts.add(if seen == 0 { "workers: restart" } else { "workers: snapshot installed" });
        // The index of peers is rebuilt on loading, and no hash covers it.
        cluster_state::invariants::check_state(&state).map_err(|violation| violation.to_string())?;
    }
    Ok(())
}

/// What has been seen so far.
#[derive(Debug, Default)]
pub struct InvariantChecker {
    leaders: BTreeMap<u64, usize>,
    hashes: BTreeMap<LogIndex, (u64, usize)>,
    cluster: Option<ClusterId>,
    /// For each id, the node and the number of its disk.
    ids: BTreeMap<NodeId, (usize, u64)>,
    snapshots: BTreeMap<u64, LogIndex>,
    /// The number of log indexes at which the states of two nodes were compared.
    pub compared: u64,
}

impl InvariantChecker {
    /// Checks the id of a node that has opened its store.
    pub fn opened(&mut self, node: &SimNode, id: NodeId) -> Result<(), String> {
        let disk = (node.index, node.disks);
        match self.ids.insert(id, disk) {
            Some(other) if other != disk => Err(format!(
                "n{} has the id {id} on its disk {}, but n{} had it on its disk {}",
                disk.0, disk.1, other.0, other.1
            )),
            _ => Ok(()),
        }
    }

    /// Checks a node's current state.
    pub fn look(&mut self, node: &mut SimNode, counts: &Counts) -> Result<(), String> {
        let index = node.index;
        let Some(process) = node.process.as_mut() else { return Ok(()) };
        let Some(store) = process.store.as_ref() else { return Ok(()) };
        // No simulated fault takes away what was synced.
        if let Some(why) = store.quarantine() {
            return Err(format!("n{index}: {why}"));
        }
        if store.detected_log_losses() > 0 {
            return Err(format!("a member has lost entries that it had acknowledged to n{index}"));
        }
        let leadership = store.leadership().borrow().clone();
        if leadership.is_me {
            let before = self.leaders.insert(leadership.term, index);
            match before {
                None => {
                    counts.add("leader elected");
                    if !store.state().workers.is_empty() {
                        counts.add("workers: leader elected");
                    }
                }
                Some(other) if other != index => {
                    return Err(format!("n{other} and n{index} both lead in term {}", leadership.term));
                }
                Some(_) => {}
            }
        }
        let view = store.view().current();
        if view.index == process.seen {
            return Ok(());
        }
        if view.index < process.seen {
            return Err(format!("n{index} went back from index {} to {}", process.seen, view.index));
        }
        let was_set_back = view.state.time_jumps.iter().any(|(at, _)| *at > process.seen);
        if view.state.now < process.time && !was_set_back {
            return Err(format!("replicated time went back on n{index} to {:?}", view.state.now));
        }
        if view.state.now < process.time {
            counts.add("workers: time set back");
        }
        process.time = view.state.now;
        let snapshot = store.status().snapshot;
        let known = self.snapshots.insert(process.life, snapshot).unwrap_or(0);
        if snapshot > known {
            let installed = process.seen > 0 && snapshot > process.seen;
            counts.add(if installed { "snapshot installed" } else { "snapshot written" });
        }
        if !view.state.workers.is_empty() {
            check_workers(store, process.seen, counts)
                .map_err(|why| format!("n{index} at index {}: {why}", view.index))?;
        }
        process.seen = view.index;
        let hash = view.state.hash();
        match self.hashes.insert(view.index, (hash, index)) {
            Some((other, who)) if other != hash => {
                return Err(format!("the states of n{who} and n{index} differ at index {}", view.index));
            }
            Some((_, who)) if who != index => self.compared += 1,
            Some(_) => {}
            None => cluster_state::invariants::check_state(&view.state)
                .map_err(|violation| format!("n{index} at index {}: {violation}", view.index))?,
        }
        match (self.cluster, view.state.cluster) {
            (Some(one), Some(other)) if one != other => {
                Err(format!("n{index} belongs to cluster {other}, but other nodes belong to {one}"))
            }
            (None, some) => {
                self.cluster = some;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Checks that a single wrong clock has not moved replicated time into the future.
    pub fn check_time(node: &SimNode) -> Result<(), String> {
        let Some(process) = &node.process else { return Ok(()) };
        match process.time.millis_since(node.clock.true_time()) {
            0..=MAX_LEAD_MILLIS => Ok(()),
            lead => {
                Err(format!("one wrong clock has set replicated time {lead} ms ahead on n{}", node.index))
            }
        }
    }

    /// Returns the highest log index seen on any node.
    #[must_use]
    pub fn last(&self) -> LogIndex {
        self.hashes.last_key_value().map_or(0, |(index, _)| *index)
    }
}
