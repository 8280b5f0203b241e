//! Turns network records into an allow-list, and says what that list may lack. Pure.

use std::collections::{BTreeMap, BTreeSet};

use common::text::count;
use domain::{
    ContactProtocol, ContactResult, HostRule, MAX_HOST_RULES, NetworkContact, Timestamp, host_with_port,
};

use super::exact_rule;
use crate::dto::network_records::NetworkProposalView;

/// Bounds the memory of a proposal, and still shows enough of a list that is too long to choose its wildcards.
pub const MAX_HOSTS: usize = 4 * MAX_HOST_RULES;
const NAMES_PER_WARNING: usize = 20;

#[derive(Default)]
pub struct Proposal {
    hosts: BTreeSet<HostRule>,
    left_out: BTreeSet<(Omission, String, u16)>,
    /// By the names of jobs.
    pub(super) cold_parts: BTreeMap<String, ColdParts>,
    pub(super) runs: usize,
    pub(super) oldest_at: Option<Timestamp>,
    pub(super) records: usize,
    pub(super) with_gaps: usize,
    pub(super) unrecorded: usize,
    pub(super) untrusted: usize,
}

/// Which parts of a job some record shows without the caches that hide downloads.
#[derive(Default)]
pub(super) struct ColdParts {
    pub(super) setup: bool,
    pub(super) other_steps: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Omission {
    Refused,
    Unusable,
    Lookup,
}

impl Proposal {
    pub fn add(&mut self, contact: NetworkContact) {
        let omission = match exact_rule(&contact.host, contact.port) {
            _ if matches!(contact.result, ContactResult::Refused(_)) => Omission::Refused,
            _ if contact.protocol == ContactProtocol::Lookup => Omission::Lookup,
            None => Omission::Unusable,
            Some(rule) => return insert_bounded(&mut self.hosts, rule),
        };
        insert_bounded(&mut self.left_out, (omission, contact.host, contact.port));
    }

    pub fn to_view(&self, repo: String) -> NetworkProposalView {
        let is_needed =
            |rule: &&HostRule| !self.hosts.iter().any(|other| other != *rule && other.covers(rule));
        NetworkProposalView {
            repo,
            hosts: self.hosts.iter().filter(is_needed).map(ToString::to_string).collect(),
            runs: self.runs,
            records: self.records,
            oldest_at: self.oldest_at.map(|at| at.0),
            warnings: self.warnings(),
        }
    }

    fn omitted(&self, wanted: Omission) -> Vec<String> {
        let allows = |host: &str, port: u16| {
            self.hosts
                .iter()
                .any(|rule| if port == 0 { rule.matches_host(host) } else { rule.matches(host, port) })
        };
        let all = self.left_out.iter().filter(|(why, host, port)| *why == wanted && !allows(host, *port));
        all.map(|(_, host, port)| host_with_port(host, *port)).collect()
    }

    fn warnings(&self) -> Vec<String> {
        let warm = self.cold_parts.iter().filter(|(_, cold)| !(cold.setup && cold.other_steps));
        let mut all = Vec::new();
        for (words, mut names) in [
            ("left out hosts that were refused", self.omitted(Omission::Refused)),
            ("left out hosts whose names are masked or invalid", self.omitted(Omission::Unusable)),
            ("left out names that were only looked up", self.omitted(Omission::Lookup)),
            (
                "a cold build may need more hosts, because these jobs always had a cache",
                warm.map(|(job, _)| job.clone()).collect(),
            ),
        ] {
            let more = names.len().saturating_sub(NAMES_PER_WARNING);
            names.truncate(NAMES_PER_WARNING);
            names.extend((more > 0).then(|| format!("and {more} more")));
            all.extend((!names.is_empty()).then(|| format!("{words}: {}", names.join(", "))));
        }
        for (verb, jobs, words) in [
            ("left out", self.untrusted, "with a shell, or with input from less trusted runs"),
            ("left out", self.unrecorded, "without a record"),
            ("found gaps in the records of", self.with_gaps, "and may lack their hosts"),
        ] {
            all.extend((jobs > 0).then(|| format!("{verb} {} {words}", count(jobs, "job"))));
        }
        if self.hosts.len().max(self.left_out.len()) == MAX_HOSTS {
            all.push(format!("stopped counting at {MAX_HOSTS} hosts"));
        }
        all
    }
}

fn insert_bounded<T: Ord>(set: &mut BTreeSet<T>, value: T) {
    if set.len() < MAX_HOSTS {
        set.insert(value);
    }
}
