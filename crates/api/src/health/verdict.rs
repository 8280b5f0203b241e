//! The verdict on a cluster's health, and the facts that it rests on.

use std::sync::Arc;

use actors::checkup::Checkup;
use actors::fitness::Obstacle;
use domain::{ClusterState, LogIndex, NodeId, Timestamp};

/// Further names are counted, but not listed.
const MAX_LISTED_NAMES: usize = 5;

/// What one node knows about the cluster at one moment.
#[derive(Debug, Clone, Default)]
pub struct Facts {
    pub now: Timestamp,
    pub state: Arc<ClusterState>,
    pub has_leader: bool,
    pub members: Vec<MemberFacts>,
    /// An entry that some node applied so long ago that all should have it.
    pub overdue: LogIndex,
    pub blobs: replication::Health,
    /// Since when some blobs have lacked copies without a break.
    pub copies_missing_since: Option<Timestamp>,
}

#[derive(Debug, Clone)]
pub struct MemberFacts {
    pub id: NodeId,
    pub name: String,
    pub votes: bool,
    /// True if both this node and the leader can reach it.
    pub answers: bool,
    /// Why it refuses the Raft links of this node.
    pub refusal: Option<String>,
    /// None without an answer, and for a node of an earlier release.
    pub checkup: Option<Checkup>,
}

impl MemberFacts {
    fn stores_entries(&self) -> bool {
        let is_sound = |it: &Checkup| it.quarantine.is_none() && !it.obstacles.contains(&Obstacle::DiskFull);
        self.answers && self.checkup.as_ref().is_none_or(is_sound)
    }

    pub(super) fn applied(&self) -> Option<LogIndex> {
        self.checkup.as_ref()?.hashes.keys().next_back().copied()
    }
}

impl Facts {
    pub(super) fn is_behind(&self, member: &MemberFacts) -> bool {
        self.has_leader && member.applied().is_some_and(|applied| applied < self.overdue)
    }

    /// How many more voters may fail.
    fn tolerated_failures(&self) -> usize {
        let voters = || self.members.iter().filter(|member| member.votes);
        let working = voters().filter(|member| member.stores_entries() && !self.is_behind(member)).count();
        if self.has_leader { working.saturating_sub(voters().count() / 2 + 1) } else { 0 }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    Critical,
    Warning,
    /// Does not make the cluster unhealthy.
    Notice,
}

impl Severity {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Notice => "notice",
        }
    }
}

/// Something that an operator should know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub severity: Severity,
    pub problem: String,
    pub advice: String,
    /// The names of the nodes concerned.
    pub nodes: Vec<String>,
}

impl Finding {
    pub(super) fn new(severity: Severity, problem: impl Into<String>, advice: impl Into<String>) -> Self {
        Self { severity, problem: problem.into(), advice: advice.into(), nodes: Vec::new() }
    }

    pub(super) fn on(self, nodes: &[&str]) -> Self {
        Self { nodes: nodes.iter().map(|name| (*name).to_owned()).collect(), ..self }
    }
}

#[derive(Debug, Clone)]
pub struct Verdict {
    pub tolerated_failures: usize,
    /// Each with the name of its check. The most severe come first.
    pub findings: Vec<(&'static str, Finding)>,
}

impl Verdict {
    pub(super) fn from_facts(facts: &Facts) -> Self {
        let by_check =
            super::CHECKS.map(|(name, check)| check(facts).into_iter().map(move |found| (name, found)));
        let mut findings: Vec<_> = by_check.into_iter().flatten().collect();
        findings.sort_by_key(|(_, finding)| finding.severity);
        Self { tolerated_failures: facts.tolerated_failures(), findings }
    }

    /// The findings that make the cluster unwell.
    pub fn problems(&self) -> impl Iterator<Item = &(&'static str, Finding)> {
        self.findings.iter().filter(|(_, finding)| finding.severity != Severity::Notice)
    }

    pub fn is_well(&self) -> bool {
        self.problems().next().is_none()
    }

    /// One sentence without its full stop.
    pub fn summary(&self, has_leader: bool) -> String {
        let state = if self.is_well() { "well" } else { "unwell" };
        match self.tolerated_failures {
            _ if !has_leader => format!("The cluster is {state}, and accepts no changes"),
            0 => format!("The cluster is {state}; no more voters may fail"),
            1 => format!("The cluster is {state}; 1 more voter may fail"),
            more => format!("The cluster is {state}; {more} more voters may fail"),
        }
    }
}

/// `a`, `a and b`, `a, b and c`, or the first few and how many more.
pub(super) fn listed(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [one] => (*one).to_owned(),
        _ if names.len() > MAX_LISTED_NAMES => {
            format!("{} and {} more", names[..MAX_LISTED_NAMES].join(", "), names.len() - MAX_LISTED_NAMES)
        }
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}
