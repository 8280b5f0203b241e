//! Counters derived from the state's tables. `apply` updates them, so that checking a limit or a node's
//! capacity needs no scan of the jobs. They are neither stored nor hashed, but recomputed when a state is
//! loaded.

use std::collections::BTreeMap;
use std::sync::Arc;

use domain::{Amount, Job, JobId, Limits, NodeId, RepoId, Scope, Sign, VictimKey};

use crate::Tree;

#[derive(Debug, Clone, Default)]
pub struct Tally {
    /// The resources that each node's jobs occupy.
    pub nodes: Tree<NodeId, Amount>,
    /// Job counts per scope. A label has counts only if the policy names it.
    pub(crate) scopes: Tree<Scope, JobCount>,
    /// The jobs that may be preempted.
    pub preemptible: Tree<VictimKey, NodeId>,
    /// The hidden jobs that occupy a node.
    pub hidden: Tree<VictimKey, NodeId>,
    /// The queued jobs that have an approval or are part of a rollback. Only they can claim the next free slot.
    pub approved_or_rollback: Tree<JobId, ()>,
    /// Caches each repository's share and limits from the policy. Covers at least the repositories with open
    /// jobs.
    pub(super) tenants: Tree<Option<RepoId>, Arc<Tenant>>,
}

/// The job counters of one [`Scope`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct JobCount {
    /// Number of unfinished jobs. Always 0 for a label's scope.
    pub open: u32,
    /// Number of placed or running jobs.
    pub active: u32,
    /// The active jobs' total cost to their fair share, in thousandths of a CPU.
    pub size: u64,
}

/// The share and the limits that apply to one repository.
#[derive(Debug)]
pub struct Tenant {
    /// The repository's group if it has one, otherwise the repository itself.
    pub share: Scope,
    pub weight: u32,
    /// The limits of the repository, of its group if any, and of the cluster.
    pub scopes: Vec<(Scope, Limits)>,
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

    /// Returns the resources that a node's jobs occupy. Jobs that only wait for their output to be replicated
    /// occupy none.
    #[must_use]
    pub fn used(&self, node: NodeId) -> &Amount {
        self.nodes.get(&node).unwrap_or(&NOTHING)
    }

    /// Adds a job's resources to its node's usage, or subtracts them. Also updates the indexes of preemptible
    /// and hidden jobs.
    pub fn count_resources(&mut self, sign: Sign, id: JobId, job: &Job) {
        self.nodes.upsert(&job.node, |used| used.change(sign, &Amount::required_by(job)));
        // Only first attempts can be preempted, so that every job finishes.
        if job.requirements().preemptible && job.attempts == 1 {
            update_victims(&mut self.preemptible, sign, id, job);
        }
        if *job.is_hidden {
            update_victims(&mut self.hidden, sign, id, job);
        }
    }

    /// Returns whether both tallies have the same counts. A missing counter equals zero.
    pub(crate) fn agrees_with(&self, other: &Self) -> bool {
        let is_within = |one: &Self, other: &Self| {
            one.nodes.iter().all(|(node, used)| other.used(*node) == used)
                && one.scopes.iter().all(|(scope, count)| other.count(scope) == *count)
        };
        is_within(self, other)
            && is_within(other, self)
            && self.preemptible.iter().eq(other.preemptible.iter())
            && self.hidden.iter().eq(other.hidden.iter())
            && self.approved_or_rollback.iter().eq(other.approved_or_rollback.iter())
    }
}

fn update_victims(victims: &mut Tree<VictimKey, NodeId>, sign: Sign, id: JobId, job: &Job) {
    let key = job.victim_key(id);
    match sign {
        Sign::Plus => victims.insert(key, job.node),
        Sign::Minus => victims.remove(&key),
    };
}
