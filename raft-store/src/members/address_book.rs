//! The addresses of the members: as recorded in the membership, or as a member has announced since.
//!
//! Every new connection looks here, because Raft keeps its connections when an address changes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::types::NodeAddress;

/// Addresses by node id. Clones share the same book.
#[derive(Debug, Clone, Default)]
pub(crate) struct AddressBook(Arc<Mutex<Addresses>>);

#[derive(Debug, Default)]
struct Addresses {
    /// Recorded in the membership.
    recorded: BTreeMap<u64, String>,
    /// Announced by members, where that differs from the membership.
    announced: BTreeMap<u64, String>,
    /// Why members have refused the last link that this node opened to them.
    refusals: BTreeMap<u64, String>,
}

impl AddressBook {
    fn lock(&self) -> MutexGuard<'_, Addresses> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes over the addresses in the membership. Drops an announced address once the membership has it, or
    /// once the node is not a member any more.
    pub(crate) fn learn<'a>(&self, members: impl Iterator<Item = (&'a u64, &'a NodeAddress)>) {
        let mut table = self.lock();
        table.recorded = members.map(|(id, node)| (*id, node.cluster_addr.clone())).collect();
        let Addresses { recorded, announced, refusals } = &mut *table;
        refusals.retain(|id, _| recorded.contains_key(id));
        announced.retain(|id, addr| recorded.get(id).is_some_and(|known| known != addr));
    }

    /// Records the address that a member announced.
    pub(crate) fn announce(&self, id: u64, addr: &str) {
        let mut table = self.lock();
        match table.recorded.get(&id) {
            Some(known) if known == addr => {
                table.announced.remove(&id);
            }
            Some(_) => {
                table.announced.insert(id, addr.to_owned());
            }
            None => {}
        }
    }

    /// Announced addresses that the membership does not have yet.
    pub(crate) fn announced(&self) -> BTreeMap<u64, String> {
        self.lock().announced.clone()
    }

    /// Records why a member refused the last link, or that it accepted it.
    pub(crate) fn set_refusal(&self, id: u64, why: Option<String>) {
        match why {
            Some(why) => self.lock().refusals.insert(id, why),
            None => self.lock().refusals.remove(&id),
        };
    }

    pub(crate) fn refusal(&self, id: u64) -> Option<String> {
        self.lock().refusals.get(&id).cloned()
    }

    /// The latest known address of a member.
    pub(crate) fn find(&self, id: u64) -> Option<String> {
        let table = self.lock();
        table.announced.get(&id).or_else(|| table.recorded.get(&id)).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announced_address_counts_until_the_membership_has_it() {
        let addresses = AddressBook::default();
        let members = |addr: &str| {
            BTreeMap::from([(1, NodeAddress { name: "n".to_owned(), cluster_addr: addr.to_owned() })])
        };
        addresses.announce(1, "new");
        assert_eq!(addresses.find(1), None);
        addresses.learn(members("old").iter());
        assert_eq!(addresses.find(1).as_deref(), Some("old"));
        addresses.announce(1, "new");
        assert_eq!((addresses.find(1).as_deref(), addresses.announced().len()), (Some("new"), 1));
        addresses.learn(members("old").iter());
        assert_eq!(addresses.find(1).as_deref(), Some("new"));
        addresses.learn(members("new").iter());
        assert_eq!((addresses.find(1).as_deref(), addresses.announced().len()), (Some("new"), 0));
        addresses.announce(1, "old");
        addresses.announce(1, "new");
        assert_eq!(addresses.announced().len(), 0);
        addresses.learn(BTreeMap::new().iter());
        assert_eq!(addresses.find(1), None);
    }
}
