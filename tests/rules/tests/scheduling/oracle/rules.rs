//! The rules of docs/reference/queue.md, written a second time for the nodes, jobs and policies that are drawn.

use std::array;

use cluster_state::ClusterState;
use domain::{Job, JobId, Limits, NodeId, NodeProperties, Run, Scope, Timestamp};

use crate::scheduling::SECOND;

/// The only kind of device.
pub const GPU: &str = "gpu";

type Meaning = fn(&NodeProperties) -> bool;

pub const EXPRESSIONS: [(&str, Meaning); 3] = [
    ("zone == a", |node| has(node, "zone", "a")),
    ("kernel >= 6.2", |node| has(node, "kernel", "6.2") || has(node, "kernel", "6.10")),
    ("pool == big || zone == b", |node| node.pool == "big" || has(node, "zone", "b")),
];

fn has(node: &NodeProperties, name: &str, value: &str) -> bool {
    node.attributes.get(name).is_some_and(|own| own == value)
}

/// Slots, CPUs, memory, disk and GPUs.
#[derive(Clone, Copy, Default)]
pub struct Room([u32; 5]);

impl Room {
    pub fn of_job(state: &ClusterState, node: NodeId, job: &Job) -> Self {
        let mut size = job.resources;
        let more = job.requirements();
        if job.sizing.has_fair_memory {
            let [slots, cpu_millis, memory_mib, ..] = Self::of_node(state, node).0;
            size.memory_mib = (memory_mib / slots.min(cpu_millis / 1000).max(1)).max(1024);
        }
        Self([1, size.cpu_millis, size.memory_mib, more.disk_mib, more.devices.values().sum::<u16>().into()])
    }

    pub fn of_node(state: &ClusterState, id: NodeId) -> Self {
        let capacity = state.nodes.get(&id).expect("a known node").capacity;
        let traits = state.node_properties(id);
        let size = capacity.resources;
        let gpus = traits.devices.get(GPU).map_or(0, |ids| ids.len() as u32);
        Self([capacity.slots.into(), size.cpu_millis, size.memory_mib, traits.disk_mib, gpus])
    }

    pub fn plus(self, other: Self) -> Self {
        Self(array::from_fn(|at| self.0[at] + other.0[at]))
    }

    /// Ignores what is not `wanted`: a node that came back smaller may have too little of it.
    pub fn holds(self, used: Self, wanted: Self) -> bool {
        (0..self.0.len()).all(|at| wanted.0[at] == 0 || used.0[at] <= self.0[at])
    }

    pub fn covers(self, wanted: Self) -> bool {
        self.holds(wanted, wanted)
    }
}

pub fn job(state: &ClusterState, id: JobId) -> &Job {
    state.jobs.get(&id).expect("a known job")
}

fn run(state: &ClusterState, id: JobId) -> &Run {
    state.runs.get(&id.run).expect("a known run")
}

pub fn is_hidden(state: &ClusterState, id: JobId) -> bool {
    state.snapshot_builders.contains(&id.run)
}

/// Whether the node could take the job if it were idle.
pub fn suits(state: &ClusterState, id: NodeId, job: &Job) -> bool {
    let node = state.nodes.get(&id).expect("a known node");
    let traits = state.node_properties(id);
    let is_true = |text: String| EXPRESSIONS.iter().any(|(known, meaning)| *known == text && meaning(traits));
    !node.lost
        && !node.drain
        && Room::of_node(state, id).covers(Room::of_job(state, id, job))
        && job.labels.iter().all(|wanted| node.labels.iter().any(|label| label == wanted))
        && (!*job.needs_network_guard || traits.attributes.contains_key(domain::NETWORK_GUARD_ATTRIBUTE))
        && traits.taints.is_subset(&job.requirements().tolerate)
        && job.requirements().require.as_ref().is_none_or(|expression| is_true(expression.to_string()))
}

/// Each group is named after the owner of its repositories.
fn group_of(state: &ClusterState, id: JobId) -> Option<Scope> {
    let (group, _) = state.policy().groups.first_key_value()?;
    state
        .repos
        .get(&run(state, id).repo?)?
        .name
        .as_str()
        .starts_with(&**group)
        .then(|| Scope::Group(group.clone()))
}

pub fn share_of(state: &ClusterState, id: JobId) -> Scope {
    group_of(state, id).unwrap_or(Scope::Repo(run(state, id).repo))
}

pub fn scopes_of(state: &ClusterState, id: JobId) -> Vec<Scope> {
    let labels =
        state.policy().labels.keys().filter(|label| job(state, id).labels.iter().any(|it| it == &***label));
    let mut scopes = Vec::with_capacity(4);
    scopes.extend([Scope::Cluster, Scope::Repo(run(state, id).repo)]);
    scopes.extend(labels.cloned().map(Scope::Label).chain(group_of(state, id)));
    scopes
}

pub fn limits_of(state: &ClusterState, scope: &Scope) -> Limits {
    let policy = state.policy();
    let own = match scope {
        Scope::Cluster => return policy.cluster,
        Scope::Label(label) => return policy.labels.get(label).copied().unwrap_or_default(),
        Scope::Group(name) => {
            return policy.groups.get(name).map(|it| it.allowance.limits).unwrap_or_default();
        }
        Scope::Repo(None) => Some(&policy.ad_hoc),
        Scope::Repo(Some(id)) => state.repos.get(id).and_then(|repo| policy.repos.get(&repo.name)),
    };
    let own = own.map(|it| it.limits).unwrap_or_default();
    let defaults = policy.defaults.limits;
    Limits {
        jobs_at_once: own.jobs_at_once.or(defaults.jobs_at_once),
        starts_per_minute: own.starts_per_minute.or(defaults.starts_per_minute),
        open_jobs: own.open_jobs.or(defaults.open_jobs),
    }
}

/// When a queued job is due, and what breaks ties.
pub fn turn_of(state: &ClusterState, id: JobId) -> (u64, bool, JobId) {
    let job = job(state, id);
    let since = match (job.attempts, *job.waits_since) {
        (0, _) if *job.ranks_from != Timestamp(0) => *job.ranks_from,
        (0, Timestamp(0)) => job.queued_at,
        (0, since) => since.min(job.queued_at),
        _ => run(state, id).created_at,
    };
    let steps = u64::from(job.priority.abs_diff(100));
    (since.0 + steps * u64::from(state.policy().aging_seconds) * SECOND, job.attempts == 0, id)
}
