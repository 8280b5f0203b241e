//! The compact form of a [`NetworkRecord`] that an attempt keeps in the state.
//!
//! A usual record is smaller than the rows that would track a blob. It costs a job no write of its own, and searches
//! need no other node.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::record::{
    ContactOrigin, ContactProtocol, ContactResult, MAX_CONTACTS, NetworkContact, NetworkRecord, RecordGap,
};
use super::rules::{ListMode, NetworkRuleSource};
use crate::{Attempt, Digest};

/// How long the different names of a record's hosts and services may be together.
pub const MAX_CONTACTED_NAME_BYTES: usize = 16 * 1024;
/// What a contact takes in memory, besides its names.
const CONTACT_BYTES: usize = 20;
/// No host has a longer name.
const MAX_NAME_BYTES: usize = 255;
/// Leaves ample room for the names of the lists.
const MAX_SOURCE_BYTES: usize = 64 * 1024;

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StoredNetworkRecord {
    pub rules: Box<[RuleInForce]>,
    pub gaps: Box<[RecordGap]>,
    /// Has the name of each host and service once.
    names: Box<str>,
    /// The rules that have refused a contact, or warned of one.
    objectors: Box<[NetworkRuleSource]>,
    contacts: Box<[PackedContact]>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RuleInForce {
    pub source: NetworkRuleSource,
    pub mode: ListMode,
    /// The SHA-256 of its [`list_text`]. The entries are not recorded, because statements can be public.
    pub digest: Digest,
}

/// Returns the sorted entries of a list, each with a line feed.
#[must_use]
pub fn list_text(hosts: &[impl std::fmt::Display]) -> String {
    let mut lines = Vec::from_iter(hosts.iter().map(|host| format!("{host}\n")));
    lines.sort_unstable();
    lines.concat()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct PackedContact {
    host: NameRange,
    /// Empty for the contact of a step.
    service: NameRange,
    step: u16,
    port: u16,
    protocol: ContactProtocol,
    result: PackedResult,
    count: u32,
}

/// The start and end of a name in `names`.
type NameRange = (u16, u16);

/// Has positions in `objectors`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
enum PackedResult {
    Allowed,
    Warned(u8),
    Refused(u8),
}

#[derive(Default)]
struct ContactPacker {
    names: String,
    max_name_bytes: usize,
    objectors: Vec<NetworkRuleSource>,
}

impl ContactPacker {
    /// Returns None if the contact does not fit.
    fn pack(&mut self, contact: &NetworkContact) -> Option<PackedContact> {
        let (service, step) = match &contact.origin {
            ContactOrigin::Step(step) => ((0, 0), *step),
            ContactOrigin::Service(name) => (self.add_name(name)?, 0),
        };
        let result = match &contact.result {
            ContactResult::Allowed => PackedResult::Allowed,
            ContactResult::Warned(source) => PackedResult::Warned(self.add_objector(source)?),
            ContactResult::Refused(source) => PackedResult::Refused(self.add_objector(source)?),
        };
        let host = self.add_name(&contact.host)?;
        let count = u32::try_from(contact.count).unwrap_or(u32::MAX);
        Some(PackedContact {
            host,
            service,
            step,
            port: contact.port,
            protocol: contact.protocol,
            result,
            count,
        })
    }

    fn add_name(&mut self, name: &str) -> Option<NameRange> {
        // A job chooses these bytes, and terminals show them.
        let mut name = name.replace(|sign: char| !sign.is_ascii_graphic(), "?");
        name.truncate(MAX_NAME_BYTES);
        let known = self.names.find(&name);
        let start = known.unwrap_or(self.names.len());
        let end = Some(start + name.len()).filter(|end| *end <= self.max_name_bytes)?;
        if known.is_none() {
            self.names.push_str(&name);
        }
        Some((start as u16, end as u16))
    }

    fn add_objector(&mut self, source: &NetworkRuleSource) -> Option<u8> {
        if !self.objectors.contains(source) {
            self.objectors.push(source.clone());
        }
        self.objectors.iter().position(|known| known == source)?.try_into().ok()
    }
}

impl StoredNetworkRecord {
    /// Notes [`RecordGap::Limit`] if contacts do not fit.
    #[must_use]
    pub fn pack(record: NetworkRecord, sha256: impl Fn(&str) -> Digest) -> Self {
        let rules = record.rules.0.into_iter().map(|rule| RuleInForce {
            source: rule.source,
            mode: rule.list.mode,
            digest: sha256(&list_text(&rule.list.hosts)),
        });
        let mut stored = Self { rules: rules.collect(), gaps: record.gaps.into(), ..Self::default() };
        stored.set_contacts(&record.contacts, usize::MAX);
        stored
    }

    /// Returns the size of the contacts. `apply` decides by it, so it is the same on every platform.
    #[must_use]
    pub fn contact_bytes(&self) -> usize {
        self.names.len() + self.contacts.len() * CONTACT_BYTES
    }

    /// Drops the contacts that exceed `max_bytes`, and notes [`RecordGap::Limit`].
    pub fn shrink(&mut self, max_bytes: usize) {
        self.set_contacts(&Vec::from_iter(self.contacts()), max_bytes);
    }

    fn set_contacts(&mut self, all: &[NetworkContact], max_bytes: usize) {
        // What a rule was against gets room first, and mere lookups last.
        let mut by_rank = Vec::from_iter(all.iter().enumerate());
        by_rank.sort_by_key(|(_, one)| {
            (one.result == ContactResult::Allowed, one.protocol == ContactProtocol::Lookup)
        });
        let mut packer = ContactPacker::default();
        let mut kept = Vec::new();
        for (at, contact) in by_rank.into_iter().take(MAX_CONTACTS) {
            let Some(room) = max_bytes.checked_sub((kept.len() + 1) * CONTACT_BYTES) else { break };
            packer.max_name_bytes = room.min(MAX_CONTACTED_NAME_BYTES);
            if packer.names.len() <= room {
                kept.extend(packer.pack(contact).map(|packed| (at, packed)));
            }
        }
        kept.sort_unstable_by_key(|(at, _)| *at);
        let limit = (kept.len() < all.len()).then_some(RecordGap::Limit);
        self.gaps = BTreeSet::from_iter(self.gaps.iter().copied().chain(limit)).into_iter().collect();
        self.contacts = kept.into_iter().map(|(_, packed)| packed).collect();
        self.names = packer.names.into();
        self.objectors = packer.objectors.into();
    }

    /// Returns the contacts in the order in which they were first seen.
    pub fn contacts(&self) -> impl Iterator<Item = NetworkContact> {
        self.contacts.iter().filter_map(|one| self.unpack(one))
    }

    /// Returns the host and port of each contact, and allocates nothing.
    pub fn endpoints(&self) -> impl Iterator<Item = (&str, u16)> {
        self.contacts.iter().filter_map(|one| Some((self.name(one.host)?, one.port)))
    }

    /// Returns the host of each contact, and whether packets went to it. None do for a refusal or a lookup.
    pub fn hosts(&self) -> impl Iterator<Item = (&str, bool)> {
        self.contacts.iter().filter_map(|one| {
            let is_reached =
                one.protocol != ContactProtocol::Lookup && !matches!(one.result, PackedResult::Refused(_));
            Some((self.name(one.host)?, is_reached))
        })
    }

    /// Returns whether a secret hides a part of some host's name.
    #[must_use]
    pub fn has_masked_hosts(&self) -> bool {
        self.endpoints().any(|(host, _)| host.contains("***"))
    }

    /// Returns whether the record keeps to what [`Self::pack`] ensures. A worker can send any bytes.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let sources = self.rules.iter().map(|rule| &rule.source).chain(&self.objectors);
        let source_bytes: usize = sources.map(|one| size_of::<Digest>() + name_bytes(one)).sum();
        self.contacts.len() <= MAX_CONTACTS
            && self.names.len() <= MAX_CONTACTED_NAME_BYTES
            && self.names.bytes().all(|byte| byte.is_ascii_graphic())
            && self.gaps.is_sorted_by(|one, next| one < next)
            && source_bytes <= MAX_SOURCE_BYTES
    }

    /// Leaves only the rules, which statements name.
    pub fn remove_contacts(&mut self) {
        *self = Self { rules: std::mem::take(&mut self.rules), ..Self::default() };
    }

    fn name(&self, (start, end): NameRange) -> Option<&str> {
        self.names.get(usize::from(start)..usize::from(end)).filter(|name| name.len() <= MAX_NAME_BYTES)
    }

    fn unpack(&self, packed: &PackedContact) -> Option<NetworkContact> {
        let objector = |at: u8| self.objectors.get(usize::from(at)).cloned();
        Some(NetworkContact {
            origin: match self.name(packed.service)? {
                "" => ContactOrigin::Step(packed.step),
                name => ContactOrigin::Service(name.to_owned()),
            },
            host: self.name(packed.host)?.to_owned(),
            port: packed.port,
            protocol: packed.protocol,
            result: match packed.result {
                PackedResult::Allowed => ContactResult::Allowed,
                PackedResult::Warned(at) => ContactResult::Warned(objector(at)?),
                PackedResult::Refused(at) => ContactResult::Refused(objector(at)?),
            },
            count: packed.count.into(),
        })
    }
}

fn name_bytes(source: &NetworkRuleSource) -> usize {
    use NetworkRuleSource::{Environment, Prefix, PrivateAddresses, Repo, Workflow};
    match source {
        Prefix(name) | Repo(name) | Workflow(name) | PrivateAddresses(name) => name.len(),
        Environment { repo, name } => repo.len() + name.len(),
    }
}

impl Attempt {
    /// Returns None until the attempt has ended, and if no guard has watched it.
    #[must_use]
    pub fn network_record(&self) -> Option<&StoredNetworkRecord> {
        self.details.as_ref()?.network.as_deref()
    }
}
