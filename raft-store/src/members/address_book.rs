//! Tracks each member's address: the address in Raft's membership, or a newer one that the member announced.
//!
//! Every new link looks up its address here, because Raft keeps its old clients when an address changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::types::NodeAddress;

/// Member addresses by node id. Clones share the same data.
#[derive(Debug, Clone, Default)]
pub struct AddressBook(Arc<Mutex<Addresses>>);

#[derive(Debug, Default)]
struct Addresses {
    /// The addresses in Raft's membership.
    recorded: BTreeMap<u64, String>,
    /// Addresses that members announced and that differ from the recorded ones.
    announced: BTreeMap<u64, String>,
    /// For each member that refused this node's last link, the reason it gave.
    refusals: BTreeMap<u64, String>,
}

impl AddressBook {
    /// Replaces the recorded addresses with those in Raft's membership. Forgets an announced address once it
    /// is recorded, or once its node has left the cluster.
    pub fn set_recorded<'a>(&self, members: impl Iterator<Item = (&'a u64, &'a NodeAddress)>) {
        let mut table = self.0.lock();
        table.recorded = members.map(|(id, node)| (*id, node.cluster_addr.clone())).collect();

        let Addresses { recorded, announced, refusals } = &mut *table;
        refusals.retain(|id, _| recorded.contains_key(id));
        announced.retain(|id, addr| recorded.get(id).is_some_and(|recorded_addr| recorded_addr != addr));
    }

    /// Records the address that a member announced. Ignores nodes that are not members. Returns whether this
    /// changes the address at which the member is called.
    pub fn announce(&self, id: u64, addr: &str) -> bool {
        let mut table = self.0.lock();
        let Some(recorded) = table.recorded.get(&id) else { return false };

        if recorded == addr {
            // The member is at its recorded address, perhaps again.
            return table.announced.remove(&id).is_some();
        }

        let earlier = table.announced.insert(id, addr.to_owned());
        earlier.as_deref() != Some(addr)
    }

    /// Returns the announced addresses that are not in Raft's membership yet.
    pub fn announced(&self) -> BTreeMap<u64, String> {
        self.0.lock().announced.clone()
    }

    /// Records why a member refused this node's last link. None clears the reason.
    pub(crate) fn set_refusal(&self, id: u64, why: Option<String>) {
        match why {
            Some(why) => self.0.lock().refusals.insert(id, why),
            None => self.0.lock().refusals.remove(&id),
        };
    }

    pub(crate) fn refusal(&self, id: u64) -> Option<String> {
        self.0.lock().refusals.get(&id).cloned()
    }

    /// Returns a member's address, preferring an announced address to the recorded one.
    pub fn find(&self, id: u64) -> Option<String> {
        let table = self.0.lock();
        table.announced.get(&id).or_else(|| table.recorded.get(&id)).cloned()
    }
}
