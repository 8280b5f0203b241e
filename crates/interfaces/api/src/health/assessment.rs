//! The health assessment, and the facts that it is computed from.

use std::collections::BTreeSet;
use std::sync::Arc;

use actors::checkup::Checkup;
use actors::fitness::Obstacle;
use cluster_state::ClusterState;
use common::tasks::Task;
use domain::{LogIndex, NodeId, Timestamp};

/// Maximum number of names that a finding's text lists. The rest become "and N more".
const MAX_LISTED_NAMES: usize = 5;

/// What one node knows about the cluster at one moment.
#[derive(Debug, Clone, Default)]
pub struct Facts {
    pub now: Timestamp,
    pub state: Arc<ClusterState>,
    pub has_leader: bool,
    /// Whether this node has another address than the members have recorded.
    pub has_moved: bool,
    pub members: Vec<MemberFacts>,
    /// The log index that every node should have applied by now. A node below this index is lagging.
    pub overdue: LogIndex,
    pub blobs: replication::Health,
    /// When blobs began to be under-replicated. Reset to `None` once all blobs have enough copies.
    pub copies_missing_since: Option<Timestamp>,
}

#[derive(Debug, Clone)]
pub struct MemberFacts {
    pub id: NodeId,
    pub name: String,
    pub votes: bool,
    /// True if both this node and the leader can reach the member.
    pub answers: bool,
    /// Why the member refuses Raft connections from this node, if it does.
    pub refusal: Option<String>,
    /// `None` if the member sent no checkup, for example because it has just started.
    pub checkup: Option<Checkup>,
}

impl MemberFacts {
    pub(super) fn stores_entries(&self) -> bool {
        let is_sound = |it: &Checkup| it.quarantine.is_none() && !it.obstacles.contains(&Obstacle::DiskFull);
        self.answers && self.checkup.as_ref().is_none_or(is_sound)
    }

    /// `shared` has the proofs with which all peers are late. A voter needs no container engine.
    fn is_stalled(&self, shared: &BTreeSet<Task>) -> bool {
        let is_only_slow = |proof| shared.contains(&proof) && !self.stands_still_in(proof);
        self.overdue_proofs().any(|proof| proof != Task::EngineProof && !is_only_slow(proof))
    }

    pub(super) fn applied(&self) -> Option<LogIndex> {
        self.checkup.as_ref()?.hashes.keys().next_back().copied()
    }
}

impl Facts {
    pub(super) fn is_behind(&self, member: &MemberFacts) -> bool {
        self.has_leader && member.applied().is_some_and(|applied| applied < self.overdue)
    }

    /// Returns the members that no change of voters may rely on. A learner must not even be late with a proof.
    pub(super) fn stalled_members(&self) -> BTreeSet<NodeId> {
        let shared = self.shared_faults();
        let is_unproven = |member: &MemberFacts| {
            let is_own = |proof| proof != Task::EngineProof && !shared.contains(&proof);
            member.checkup.is_none() || !member.stores_entries() || member.late_proofs().any(is_own)
        };

        let is_stalled =
            |member: &&MemberFacts| member.is_stalled(&shared) || !member.votes && is_unproven(member);
        self.members.iter().filter(is_stalled).map(|member| member.id).collect()
    }

    /// Returns how many more voters can fail before the cluster loses its quorum.
    pub(super) fn tolerated_failures(&self) -> usize {
        let shared = self.shared_faults();
        let works = |member: &&MemberFacts| {
            member.stores_entries() && !self.is_behind(member) && !member.is_stalled(&shared)
        };

        let voters = || self.members.iter().filter(|member| member.votes);
        let mut working = voters().filter(works).map(|member| member.id).collect();
        self.keep_well_linked(&mut working);

        if self.has_leader { working.len().saturating_sub(voters().count() / 2 + 1) } else { 0 }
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

/// A problem or notice that a health check reports to the operator.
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

    pub(super) fn with_nodes(self, nodes: &[&str]) -> Self {
        Self { nodes: nodes.iter().map(|name| (*name).to_owned()).collect(), ..self }
    }
}

#[derive(Debug, Clone)]
pub struct Assessment {
    pub tolerated_failures: usize,
    /// Each finding with the name of its check, the most severe first.
    pub findings: Vec<(&'static str, Finding)>,
}

impl Assessment {
    /// Returns the warnings and critical findings, without the notices.
    pub fn problems(&self) -> impl Iterator<Item = &(&'static str, Finding)> {
        self.findings.iter().filter(|(_, finding)| finding.severity != Severity::Notice)
    }

    pub fn is_well(&self) -> bool {
        self.problems().next().is_none()
    }

    /// Returns whether sign-in and webhooks survive [`Self::tolerated_failures`] too.
    pub fn keeps_access(&self) -> bool {
        self.findings.iter().all(|(check, _)| *check != "access")
    }

    /// Summarizes the assessment in one sentence, without a final full stop.
    pub fn summary(&self, has_leader: bool) -> String {
        let state = if self.is_well() { "well" } else { "unwell" };
        let has_quorum = has_leader && self.findings.iter().all(|(check, _)| *check != "quorum");
        match self.tolerated_failures {
            _ if !has_quorum => format!("The cluster is {state}, and accepts no changes"),
            0 => format!("The cluster is {state}; no more voters may fail"),
            _ if !self.keeps_access() => {
                format!("The cluster is {state}, but sign-in or webhooks may stop if a peer fails")
            }
            1 => format!("The cluster is {state}; 1 more voter may fail"),
            more => format!("The cluster is {state}; {more} more voters may fail"),
        }
    }
}

/// Formats names as `a`, `a and b` or `a, b and c`. A long list ends in "and N more".
pub(super) fn join_names(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [one] => (*one).to_owned(),
        _ if names.len() > MAX_LISTED_NAMES => {
            format!("{} and {} more", names[..MAX_LISTED_NAMES].join(", "), names.len() - MAX_LISTED_NAMES)
        }
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}
