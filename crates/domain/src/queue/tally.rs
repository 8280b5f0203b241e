//! Counters that follow from the tables of the state. `apply` keeps them up to date, so that checking a limit or a
//! node's capacity never counts jobs. They are not stored and not hashed: a loaded state counts again.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Amount, Limits, Scope};
use crate::table::Tree;
use crate::{Job, JobId, NodeId, RepoId, Timestamp};

#[derive(Debug, Clone, Default)]
pub struct Tally {
    /// What the jobs of each node take.
    pub(crate) nodes: Tree<NodeId, Amount>,
    /// Labels are counted only if the policy names them.
    pub(crate) scopes: Tree<Scope, JobCount>,
    /// The jobs that may be preempted.
    pub(crate) preemptible: Tree<VictimKey, NodeId>,
    /// Caches lookups in the policy, at least for repositories with open jobs.
    pub(super) tenants: Tree<Option<RepoId>, Arc<Tenant>>,
}

/// The order in which jobs are preempted: the lowest priority first, and then those that lose the least work.
type VictimKey = (i8, Reverse<Timestamp>, JobId);

impl Job {
    pub(crate) fn victim_key(&self, id: JobId) -> VictimKey {
        (self.priority, Reverse(self.placed_at), id)
    }
}

/// The jobs of a [`Scope`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct JobCount {
    /// Not finished. Always 0 for labels.
    pub open: u32,
    /// Placed or running.
    pub active: u32,
    /// What the active jobs take of a fair share, in thousandths of a CPU.
    pub size: u64,
}

/// The share and the limits that apply to one repository.
#[derive(Debug)]
pub(crate) struct Tenant {
    /// Its group, or else the repository itself.
    pub(crate) share: Scope,
    pub(crate) weight: u32,
    /// The repository, its group and the cluster.
    pub(crate) scopes: Vec<(Scope, Limits)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sign {
    Plus = 1,
    Minus = -1,
}

static NOTHING: Amount = Amount {
    slots: 0,
    cpu_millis: 0,
    memory_mib: 0,
    disk_mib: 0,
    devices: BTreeMap::new(),
    fair_parts: 0,
    fair_extra_mib: 0,
};

impl Tally {
    #[must_use]
    pub fn count(&self, scope: &Scope) -> JobCount {
        self.scopes.get(scope).copied().unwrap_or_default()
    }

    /// What the jobs of a node take. Jobs that only wait for copies of their output take nothing.
    #[must_use]
    pub fn used(&self, node: NodeId) -> &Amount {
        self.nodes.get(&node).unwrap_or(&NOTHING)
    }

    /// Counts a job that takes room on its node, or gives it back.
    pub(crate) fn count_resources(&mut self, sign: Sign, id: JobId, job: &Job) {
        self.nodes.upsert(&job.node, |used| used.change(sign, &Amount::required_by(job)));
        // Only first attempts can be preempted, so that every job finishes.
        if job.requirements().preemptible && job.attempts == 1 {
            let key = job.victim_key(id);
            match sign {
                Sign::Plus => self.preemptible.insert(key, job.node),
                Sign::Minus => self.preemptible.remove(&key),
            };
        }
    }

    /// Whether both have the same counts. A missing counter equals zero.
    pub(crate) fn agrees_with(&self, other: &Self) -> bool {
        let is_within = |one: &Self, other: &Self| {
            one.nodes.iter().all(|(node, used)| other.used(*node) == used)
                && one.scopes.iter().all(|(scope, count)| other.count(scope) == *count)
        };
        is_within(self, other)
            && is_within(other, self)
            && self.preemptible.iter().eq(other.preemptible.iter())
    }
}
