//! What the guard knows about one attempt, and how its rules apply to a host.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use domain::{
    ContactOrigin, ContactProtocol, ContactResult, HostRule, ListMode, NetworkContact, NetworkRule,
    NetworkRuleSource, NetworkRules, RecordGap, is_host_name,
};
use serde::{Deserialize, Serialize};

use super::journal::Journal;
use super::names::Names;
use super::opening::{Opening, Openings, openings};
use crate::wire::dns::{self, Resolver};

const MAX_PROXY_ADDRESSES: usize = 256;

#[derive(Debug, Clone, Default)]
pub struct Settings {
    pub rules: NetworkRules,
    /// The forge and the mirrors, which the rule against private addresses leaves open.
    pub known_hosts: Vec<HostRule>,
    pub proxies: Vec<Proxy>,
    /// Whether the job's record may name a server by an answer that could have been for another program on the machine.
    pub takes_machine_answers: bool,
}

/// A proxy of the node that speaks plain HTTP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proxy {
    pub host: String,
    pub port: u16,
    /// The addresses that are known so far. The job's own lookups add to them.
    pub addresses: Vec<IpAddr>,
}

/// What a restarted node needs in order to go on with an attempt.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Progress {
    journal: Journal,
    answers: Vec<(String, IpAddr)>,
    services: BTreeMap<IpAddr, String>,
}

/// A connection that is recorded once its greeting is known.
pub(super) struct Unrecorded {
    pub(super) opening: Opening,
    pub(super) origin: ContactOrigin,
    /// The best name that its address had when it began.
    pub(super) host: String,
}

/// What a job wants to reach.
pub(super) struct Target<'a> {
    /// A rule allows the target if it allows one of these, or the address.
    pub(super) names: Vec<&'a str>,
    pub(super) address: Option<IpAddr>,
    /// None for a lookup.
    pub(super) port: Option<u16>,
}

impl<'a> Target<'a> {
    pub(super) fn for_lookup(name: &'a str) -> Self {
        Self { names: vec![name], address: None, port: None }
    }

    pub(super) fn new(server: SocketAddr, names: impl IntoIterator<Item = &'a str>) -> Self {
        Self { names: Vec::from_iter(names), address: Some(server.ip()), port: Some(server.port()) }
    }
}

pub(crate) struct Session {
    pub(super) settings: Settings,
    pub(crate) resolver: Arc<Resolver>,
    pub(super) names: Names,
    pub(super) journal: Journal,
    /// The connections that may pass only if their greeting has an allowed name.
    pub(super) undecided: Openings<Opening>,
    pub(super) unrecorded: Openings<Unrecorded>,
    /// The proxy that each intercepted client has meant.
    pub(super) proxy_clients: Openings<()>,
    /// The origin of every contact that is not from a known service.
    origin: ContactOrigin,
    services: BTreeMap<IpAddr, String>,
    has_progress: bool,
}

impl Session {
    pub(crate) fn new(settings: Settings, resolver: Arc<Resolver>, progress: Progress, now: Instant) -> Self {
        let mut session = Self {
            settings,
            resolver,
            names: Names::default(),
            journal: progress.journal,
            undecided: openings(),
            unrecorded: openings(),
            proxy_clients: openings(),
            origin: ContactOrigin::Step(0),
            services: progress.services,
            has_progress: false,
        };
        for (name, address) in progress.answers {
            session.add_answer(&name, address, now);
        }
        session
    }

    pub(crate) fn is_restricted(&self) -> bool {
        self.settings.rules.blocks()
    }

    pub(crate) fn set_origin(&mut self, origin: ContactOrigin) {
        self.origin = origin;
    }

    pub(crate) fn add_service(&mut self, address: IpAddr, name: String) {
        self.services.insert(address, name);
        self.has_progress = true;
    }

    pub(crate) fn add_gap(&mut self, gap: RecordGap) {
        self.has_progress |= self.journal.gaps.insert(gap);
    }

    /// Call before the attempt has a container, when nothing can have been missed.
    pub(crate) fn clear_gaps(&mut self) {
        self.journal.gaps.clear();
    }

    pub(crate) fn add_answer(&mut self, name: &str, address: IpAddr, now: Instant) {
        self.names.add(name, address, now);
        self.has_progress = true;
        for proxy in &mut self.settings.proxies {
            let is_new = !proxy.addresses.contains(&address) && proxy.addresses.len() < MAX_PROXY_ADDRESSES;
            if is_new && self.resolver.spellings(name).any(|name| name == proxy.host) {
                proxy.addresses.push(address);
            }
        }
    }

    pub(crate) fn take_news(&mut self) -> Vec<NetworkContact> {
        std::mem::take(&mut self.journal.news)
    }

    /// Returns None if nothing has happened since the last call.
    pub(crate) fn take_progress(&mut self) -> Option<Progress> {
        std::mem::take(&mut self.has_progress).then(|| Progress {
            journal: self.journal.clone(),
            answers: self.names.all(),
            services: self.services.clone(),
        })
    }

    /// Records a lookup, and returns whether it may go to a name server.
    pub(crate) fn look_up(&mut self, client: IpAddr, name: &str) -> bool {
        let is_proxy = |name| self.settings.proxies.iter().any(|proxy| proxy.host == name);
        if self.resolver.spellings(name).any(is_proxy) {
            return true;
        }
        let result = self.judge(&Target::for_lookup(name));
        // Under Docker, a resolver tries a short name as it is before it adds a search domain.
        let is_first_try = self
            .resolver
            .completions(name)
            .any(|full| self.judge(&Target::for_lookup(&full)) == ContactResult::Allowed);
        let is_allowed = !matches!(result, ContactResult::Refused(_));
        // Many programs ask for the name of their peer, and go on without it.
        if !dns::is_reverse(name) && !name.is_empty() && !is_first_try {
            self.record(self.origin_of(client), name, 0, ContactProtocol::Lookup, result);
        }
        is_allowed
    }

    pub(super) fn origin_of(&self, client: IpAddr) -> ContactOrigin {
        self.services.get(&client).cloned().map_or_else(|| self.origin.clone(), ContactOrigin::Service)
    }

    pub(super) fn is_proxy(&self, server: SocketAddr) -> bool {
        self.settings
            .proxies
            .iter()
            .any(|proxy| proxy.port == server.port() && proxy.addresses.contains(&server.ip()))
    }

    /// Returns the name that the job has looked up for the one in a greeting, which may lack a search domain.
    pub(super) fn full_name<'a>(&self, names: &'a Names, address: IpAddr, greeted: &str) -> Option<&'a str> {
        names.get(address).find(|name| self.resolver.spellings(name).any(|name| name == greeted))
    }

    /// Returns the name that has last resolved to the address, or else the address.
    pub(super) fn host_of(&self, address: IpAddr) -> String {
        self.names.get(address).next().map_or_else(|| address.to_string(), str::to_owned)
    }

    pub(super) fn record(
        &mut self,
        origin: ContactOrigin,
        host: &str,
        port: u16,
        protocol: ContactProtocol,
        result: ContactResult,
    ) -> NetworkContact {
        let contact = NetworkContact { origin, host: host.to_owned(), port, protocol, result, count: 1 };
        self.journal.add(contact.clone(), &self.resolver);
        self.has_progress = true;
        contact
    }

    pub(super) fn judge(&self, target: &Target<'_>) -> ContactResult {
        self.objection(ListMode::Block, target)
            .map_or_else(|| self.judge_passed(target), ContactResult::Refused)
    }

    /// Judges what has already left the machine.
    pub(super) fn judge_passed(&self, target: &Target<'_>) -> ContactResult {
        self.objection(ListMode::Warn, target).map_or(ContactResult::Allowed, ContactResult::Warned)
    }

    /// Returns the first rule with this mode that does not allow the target.
    pub(super) fn objection(&self, mode: ListMode, target: &Target<'_>) -> Option<NetworkRuleSource> {
        let mut rules = self.settings.rules.0.iter();
        rules
            .find(|rule| rule.list.mode == mode && !self.allows(rule, target))
            .map(|rule| rule.source.clone())
    }

    fn allows(&self, rule: &NetworkRule, target: &Target<'_>) -> bool {
        if rule.allows_public() && target.address.is_none_or(egress::is_public) {
            return true;
        }
        let known = if rule.allows_public() { &self.settings.known_hosts[..] } else { &[] };
        let is_listed = |host: &str| {
            let mut entries = rule.list.hosts.iter().chain(known);
            entries
                .any(|one| target.port.map_or_else(|| one.matches_host(host), |port| one.matches(host, port)))
        };
        let names = target.names.iter().flat_map(|name| self.resolver.spellings(name));
        // The job chooses the names, so one that looks like an address must not match a range.
        names.filter(|name| is_host_name(name)).any(is_listed)
            || target.address.is_some_and(|address| is_listed(&address.to_string()))
    }
}
