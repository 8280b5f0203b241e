//! The addresses of the members: as recorded in the membership, or as a member has announced since.
//!
//! Every new connection looks here, because Raft keeps its connections when an address changes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::types::NodeAddress;

/// Addresses by node id. Clones share the same book.
#[derive(Debug, Clone, Default)]
pub(crate) struct Book(Arc<Mutex<Pages>>);

#[derive(Debug, Default)]
struct Pages {
    /// Recorded in the membership.
    written: BTreeMap<u64, String>,
    /// Announced by members, where that differs from the membership.
    announced: BTreeMap<u64, String>,
    /// Why members have refused the last link that this node opened to them.
    refusals: BTreeMap<u64, String>,
}

impl Book {
    fn lock(&self) -> MutexGuard<'_, Pages> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes over the addresses in the membership. Drops an announced address once the membership has it, or
    /// once the node is not a member any more.
    pub(crate) fn learn<'a>(&self, members: impl Iterator<Item = (&'a u64, &'a NodeAddress)>) {
        let mut pages = self.lock();
        pages.written = members.map(|(id, node)| (*id, node.cluster_addr.clone())).collect();
        let Pages { written, announced, refusals } = &mut *pages;
        refusals.retain(|id, _| written.contains_key(id));
        announced.retain(|id, addr| written.get(id).is_some_and(|known| known != addr));
    }

    /// Records the address that a member announced.
    pub(crate) fn announce(&self, id: u64, addr: &str) {
        let mut pages = self.lock();
        match pages.written.get(&id) {
            Some(known) if known == addr => {
                pages.announced.remove(&id);
            }
            Some(_) => {
                pages.announced.insert(id, addr.to_owned());
            }
            None => {}
        }
    }

    /// Announced addresses that the membership does not have yet.
    pub(crate) fn announced(&self) -> BTreeMap<u64, String> {
        self.lock().announced.clone()
    }

    /// Records how the last link to a member began.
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
        let pages = self.lock();
        pages.announced.get(&id).or_else(|| pages.written.get(&id)).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn announced_address_counts_until_the_membership_has_it() {
        let book = Book::default();
        let members = |addr: &str| {
            BTreeMap::from([(1, NodeAddress { name: "n".to_owned(), cluster_addr: addr.to_owned() })])
        };
        book.announce(1, "new");
        assert_eq!(book.find(1), None);
        book.learn(members("old").iter());
        assert_eq!(book.find(1).as_deref(), Some("old"));
        book.announce(1, "new");
        assert_eq!((book.find(1).as_deref(), book.announced().len()), (Some("new"), 1));
        book.learn(members("old").iter());
        assert_eq!(book.find(1).as_deref(), Some("new"));
        book.learn(members("new").iter());
        assert_eq!((book.find(1).as_deref(), book.announced().len()), (Some("new"), 0));
        book.announce(1, "old");
        book.announce(1, "new");
        assert_eq!(book.announced().len(), 0);
        book.learn(BTreeMap::new().iter());
        assert_eq!(book.find(1), None);
    }
}
