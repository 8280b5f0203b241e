//! Tests which of a member's addresses counts.

use std::collections::BTreeMap;

use raft_store::NodeAddress;
use raft_store::internals::members::AddressBook;

#[test]
fn announced_address_counts_until_the_membership_has_it() {
    let addresses = AddressBook::default();
    let members = |addr: &str| {
        BTreeMap::from([(1, NodeAddress { name: "n".to_owned(), cluster_addr: addr.to_owned() })])
    };
    addresses.announce(1, "new");
    assert_eq!(addresses.find(1), None);
    addresses.set_recorded(members("old").iter());
    assert_eq!(addresses.find(1).as_deref(), Some("old"));
    addresses.announce(1, "new");
    assert_eq!((addresses.find(1).as_deref(), addresses.announced().len()), (Some("new"), 1));
    addresses.set_recorded(members("old").iter());
    assert_eq!(addresses.find(1).as_deref(), Some("new"));
    addresses.set_recorded(members("new").iter());
    assert_eq!((addresses.find(1).as_deref(), addresses.announced().len()), (Some("new"), 0));
    addresses.announce(1, "old");
    addresses.announce(1, "new");
    assert_eq!(addresses.announced().len(), 0);
    addresses.set_recorded(BTreeMap::new().iter());
    assert_eq!(addresses.find(1), None);
}
