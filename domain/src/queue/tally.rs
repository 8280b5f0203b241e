//! Counters that follow from the tables of the state. `apply` keeps them up to date, so that checking a limit or a
//! node's capacity never counts jobs. They are not stored and not hashed: a loaded state counts again.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Amount, Limits, Scope, size_of_job};
use crate::tree::Tree;
use crate::{ClusterState, Job, JobId, NodeId, RepoId, Timestamp};

#[derive(Debug, Clone, Default)]
pub struct Tally {
    /// What the jobs of each node take.
    pub(crate) nodes: Tree<NodeId, Amount>,
    /// Labels are counted only if the policy names them.
    pub(crate) scopes: Tree<Scope, Count>,
    /// The jobs that may be preempted.
    pub(crate) preemptible: Tree<VictimKey, NodeId>,
    /// Saves searching the policy. Has at least the repositories with open jobs.
    tenants: Tree<Option<RepoId>, Arc<Tenant>>,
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
pub struct Count {
    /// Not finished. Always 0 for labels.
    pub open: u32,
    /// Placed or running.
    pub active: u32,
    /// What the active jobs take of a fair share, in thousandths of a CPU.
    pub size: u64,
}

/// What the policy says about one repository.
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
    pub fn of(&self, scope: &Scope) -> Count {
        self.scopes.get(scope).copied().unwrap_or_default()
    }

    /// What the jobs of a node take. Jobs that only wait for copies of their output take nothing.
    #[must_use]
    pub fn used(&self, node: NodeId) -> &Amount {
        self.nodes.get(&node).unwrap_or(&NOTHING)
    }

    /// Counts a job that takes room on its node, or gives it back.
    pub(crate) fn count_room(&mut self, sign: Sign, id: JobId, job: &Job) {
        self.nodes.upsert(&job.node, |used| used.change(sign, &Amount::of(job)));
        // Later attempts are safe, so that every job can finish.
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
                && one.scopes.iter().all(|(scope, count)| other.of(scope) == *count)
        };
        is_within(self, other)
            && is_within(other, self)
            && self.preemptible.iter().eq(other.preemptible.iter())
    }
}

impl ClusterState {
    /// Derives [`ClusterState::tally`] from the tables. Must be called after they were loaded. Cost: O(runs).
    pub fn recount(&mut self) {
        let mut open = BTreeMap::<_, u32>::new();
        for (_, run) in self.runs.iter().filter(|(_, run)| run.open_jobs > 0) {
            *open.entry(run.repo).or_default() += u32::from(run.open_jobs);
        }
        self.count_again(open);
    }

    /// Counts again after the policy has changed, or what it says about a repository. Cost: O(active jobs).
    pub(crate) fn regroup(&mut self) {
        let open = self.tally.scopes.iter().filter_map(|(scope, count)| match scope {
            Scope::Repo(repo) if count.open > 0 => Some((*repo, count.open)),
            _ => None,
        });
        self.count_again(open.collect());
    }

    fn count_again(&mut self, open: BTreeMap<Option<RepoId>, u32>) {
        self.tally = Tally::default();
        for (repo, jobs) in open {
            self.count_open(Sign::Plus, repo, jobs);
        }
        for ((_, id), ()) in self.held.clone().iter() {
            let Some(job) = self.jobs.get(id).cloned() else { continue };
            self.count_active(Sign::Plus, &self.tenant(self.repo_of(id.run)), &job);
            if !self.copying.contains(id) {
                self.tally.count_room(Sign::Plus, *id, &job);
            }
        }
    }

    pub(crate) fn count_open(&mut self, sign: Sign, repo: Option<RepoId>, jobs: u32) {
        if self.tally.tenants.get(&repo).is_none() {
            self.tally.tenants.insert(repo, self.tenant(repo));
        }
        let Tally { tenants, scopes, .. } = &mut self.tally;
        for (scope, _) in tenants.get(&repo).iter().flat_map(|tenant| &tenant.scopes) {
            scopes.upsert(scope, |count| {
                count.open = count.open.saturating_add_signed(sign as i32 * jobs as i32)
            });
        }
    }

    pub(crate) fn count_active(&mut self, sign: Sign, tenant: &Tenant, job: &Job) {
        let labels: Vec<_> = self.label_limits(&job.labels).collect();
        for (scope, _) in tenant.scopes.iter().chain(&labels) {
            self.tally.scopes.upsert(scope, |count| {
                count.active = count.active.saturating_add_signed(sign as i32);
                count.size = count.size.saturating_add_signed(sign as i64 * size_of_job(job) as i64);
            });
        }
    }

    /// Whether counters of this repository exist. They depend on its name.
    pub(crate) fn is_counted(&self, repo: RepoId) -> bool {
        self.tally.tenants.get(&Some(repo)).is_some()
    }

    pub(crate) fn tenant(&self, repo: Option<RepoId>) -> Arc<Tenant> {
        if let Some(known) = self.tally.tenants.get(&repo) {
            return Arc::clone(known);
        }
        let group = repo.and_then(|repo| self.policy().group_of(&self.repos.get(&repo)?.name));
        let group = group.map(|(name, _)| Scope::Group(name.clone()));
        let share = group.clone().unwrap_or(Scope::Repo(repo));
        let scopes = [Some(Scope::Repo(repo)), group, Some(Scope::Cluster)].into_iter().flatten();
        let scopes = scopes.map(|scope| (scope.clone(), self.allowance(&scope).limits)).collect();
        Arc::new(Tenant { weight: self.allowance(&share).weight.unwrap_or(1), share, scopes })
    }
}
