//! The bounded list of an attempt's contacts.

use std::collections::{BTreeSet, HashSet};

use domain::{ContactProtocol, ContactResult, MAX_CONTACTS, NetworkContact, RecordGap, host_with_port};
use serde::{Deserialize, Serialize};

use crate::wire::dns::Resolver;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Journal {
    contacts: Vec<NetworkContact>,
    pub(super) gaps: BTreeSet<RecordGap>,
    /// The refusals and warnings that the job's log does not have yet.
    #[serde(skip)]
    pub(super) news: Vec<NetworkContact>,
}

/// Each kind has its own share of the record, so that many lookups cannot hide a connection or a refusal.
#[derive(PartialEq, Eq)]
enum Kind {
    Connection,
    Lookup,
    Unlisted,
}

impl Kind {
    fn from_contact(contact: &NetworkContact) -> Self {
        match (&contact.result, contact.protocol) {
            (ContactResult::Allowed, ContactProtocol::Lookup) => Self::Lookup,
            (ContactResult::Allowed, _) => Self::Connection,
            _ => Self::Unlisted,
        }
    }

    fn limit(&self) -> usize {
        MAX_CONTACTS / 5 * if *self == Self::Connection { 3 } else { 1 }
    }
}

impl Journal {
    pub(super) fn add(&mut self, new: NetworkContact, resolver: &Resolver) {
        let is_same = |old: &&mut NetworkContact| {
            (old.port, old.protocol, &old.host, &old.origin, &old.result)
                == (new.port, new.protocol, &new.host, &new.origin, &new.result)
        };
        if let Some(old) = self.contacts.iter_mut().find(is_same) {
            old.count += new.count;
            return;
        }
        if self.contacts.iter().any(|old| implies(old, &new, resolver)) {
            return;
        }
        self.contacts.retain(|old| !implies(&new, old, resolver));
        self.news.retain(|old| !implies(&new, old, resolver));
        let kind = Kind::from_contact(&new);
        if self.contacts.iter().filter(|old| Kind::from_contact(old) == kind).count() >= kind.limit() {
            self.gaps.insert(RecordGap::Limit);
            return;
        }
        if kind == Kind::Unlisted && !is_held_back(&new, resolver) {
            self.news.push(new.clone());
        }
        self.contacts.push(new);
    }

    /// Returns all contacts, and adds those that were held back to the news.
    pub(super) fn finish(&mut self, resolver: &Resolver) -> Vec<NetworkContact> {
        let mut hosts = HashSet::new();
        let held_back =
            self.contacts.iter().filter(|one| is_held_back(one, resolver) && hosts.insert(&one.host));
        self.news.extend(held_back.cloned());
        std::mem::take(&mut self.contacts)
    }
}

/// Returns whether the log should wait, because a later contact usually replaces this one.
fn is_held_back(contact: &NetworkContact, resolver: &Resolver) -> bool {
    contact.protocol == ContactProtocol::Lookup
        && match contact.result {
            ContactResult::Allowed => false,
            // Its connection also has the port.
            ContactResult::Warned(_) => true,
            ContactResult::Refused(_) => resolver.may_be_guess(&contact.host),
        }
}

/// Returns whether `lookup` says nothing new beside `contact`: it asks for its host, perhaps with a search domain.
fn implies(contact: &NetworkContact, lookup: &NetworkContact, resolver: &Resolver) -> bool {
    let is_connection = contact.protocol != ContactProtocol::Lookup;
    lookup.protocol == ContactProtocol::Lookup
        && contact.origin == lookup.origin
        && (resolver.spellings(&lookup.host).any(|name| name == contact.host)
            || (is_connection && resolver.tries_before(&lookup.host, &contact.host)))
}

/// Says which rule refuses a contact, and who can change that. Returns None if the contact is allowed.
#[must_use]
pub fn explain(contact: &NetworkContact) -> Option<String> {
    let (verb, source) = match &contact.result {
        ContactResult::Allowed => return None,
        ContactResult::Warned(source) => ("would refuse", source),
        ContactResult::Refused(source) => ("refused", source),
    };
    let host = host_with_port(&contact.host, contact.port);
    // No list would take a host that is masked.
    let entry = if host.contains('*') { host_with_port("HOST", contact.port) } else { host.clone() };
    Some(format!("{verb} {host}: {source} does not allow it; {}", source.remedy(&entry)))
}
