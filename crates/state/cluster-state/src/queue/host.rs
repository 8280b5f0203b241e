//! Matches a job against a node, and says why the node cannot take it.

use std::fmt;
use std::sync::{Arc, LazyLock};

use domain::{
    ALL_JOBS_ATTRIBUTE, Amount, Capability, Capacity, DRIVER_ATTRIBUTE, Expression, FORKS_LABEL,
    JobDefinition, JobId, Labels, NETWORK_GUARD_ATTRIBUTE, Node, NodeId, NodeName, NodeProperties,
    PoolSettings, REUSED_MACHINES, Release, Resources, Shortage,
};

use crate::{ClusterState, Unavailability};

/// Labels that nodes with containers have too. A job that asks for no other may need a container, and a new node with a
/// driver must not take it away from them.
const COMMON_LABELS: [&str; 4] = ["self-hosted", "linux", "x64", FORKS_LABEL];

/// Why a node cannot take a job. The later the variant, the closer the node is to taking it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mismatch<'a> {
    Lost,
    Label(&'a str),
    /// The node runs no containers, and the job asks for none but [`COMMON_LABELS`].
    CommonLabels,
    Expression(&'a Expression),
    Taint(&'a str),
    /// The node's pool does not serve the job's repository, or is not trusted enough.
    Pool(&'a str),
    /// The job is a fork's, and the node uses its machine again.
    ReusedMachine,
    /// The job needs this release, and the node is a worker of an earlier one.
    Release(Release),
    /// The job has an allow-list that blocks, and the node cannot enforce it.
    NetworkGuard,
    /// The node would lack this resource even if it were idle.
    TooSmall(Shortage<'a>),
    Draining,
    Full(Shortage<'a>),
    Reserved,
    Unavailable(Unavailability),
}

impl Mismatch<'_> {
    /// Returns the name used in the API. Clients depend on these names.
    #[must_use]
    pub fn code(self) -> &'static str {
        match self {
            Self::Lost => "lost",
            Self::CommonLabels | Self::Label(_) => "label",
            Self::Expression(_) => "expression",
            Self::Taint(_) => "taint",
            Self::Pool(_) | Self::ReusedMachine => "pool",
            Self::Release(_) => "release",
            Self::NetworkGuard => "network",
            Self::TooSmall(_) => "too_small",
            Self::Draining => "draining",
            Self::Full(_) => "full",
            Self::Reserved => "reserved",
            Self::Unavailable(_) => "unavailable",
        }
    }
}

impl fmt::Display for Mismatch<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost => f.write_str("it is lost"),
            Self::CommonLabels => {
                f.write_str("it has a driver, and the job asks for none of its other labels")
            }
            Self::ReusedMachine => f.write_str("it uses its machine again, and its pool is not for forks"),
            Self::Release(needed) => write!(f, "it runs a release before {needed}, which the job needs"),
            Self::NetworkGuard => f.write_str("it cannot enforce the job's allow-list of hosts"),
            Self::Label(label) => write!(f, "it has no label {label:?}"),
            Self::Expression(expression) => write!(f, "it does not match `{expression}`"),
            Self::Taint(taint) => write!(f, "the job does not tolerate its taint {taint:?}"),
            Self::Pool(pool) => {
                write!(f, "its pool {pool} serves only other repositories, or less trusted jobs")
            }
            Self::TooSmall(shortage) => write!(f, "it does not have enough {shortage}, even when idle"),
            Self::Draining => f.write_str("it drains"),
            Self::Full(shortage) => write!(f, "it is full: not enough free {shortage}"),
            Self::Reserved => f.write_str("its free room is reserved for another job"),
            Self::Unavailable(why) => why.fmt(f),
        }
    }
}

/// Everything about a node that decides whether it suits a job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeProfile {
    name: Option<NodeName>,
    labels: Labels,
    /// The cluster's agreed release, which decides how labels are compared.
    release: Release,
    /// The node's own release, if that is an earlier one.
    older_release: Option<Release>,
    has_network_guard: bool,
    lost: bool,
    drains: bool,
    pub traits: Arc<NodeProperties>,
    pub total: Amount,
}

impl ClusterState {
    /// Returns a node's announced properties, or the defaults if it has announced none.
    #[must_use]
    pub fn node_properties(&self, node: NodeId) -> &Arc<NodeProperties> {
        static DEFAULT: LazyLock<Arc<NodeProperties>> = LazyLock::new(Arc::default);
        self.traits.get(&node).unwrap_or(&DEFAULT)
    }

    /// Checks a placed job against `traits` instead of its node's stored properties. Returns the reason if
    /// the job does not suit the node.
    #[must_use]
    pub fn property_mismatch(&self, id: JobId, traits: &Arc<NodeProperties>) -> Option<String> {
        let job = self.jobs.get(&id)?;
        let host = NodeProfile {
            lost: false,
            drains: false,
            ..NodeProfile::new(self, self.nodes.get(&job.node)?, Arc::clone(traits))
        };
        let wanted = Amount { disk_mib: job.requirements().disk_mib.into(), ..Amount::default() };
        host.mismatch(job, &wanted).map(|why| why.to_string())
    }
}

impl NodeProfile {
    pub fn from_state(state: &ClusterState, id: NodeId, node: &Node) -> Self {
        Self::new(state, node, Arc::clone(state.node_properties(id)))
    }

    /// Describes a worker that the pool does not have yet.
    pub(crate) fn of_pool(state: &ClusterState, pool: &PoolSettings) -> Self {
        // Only a real machine can show that it has no guard.
        let has_network_guard = !pool.properties.attributes.contains_key(DRIVER_ATTRIBUTE);
        Self {
            has_network_guard,
            ..Self::unnamed(state, &pool.labels, pool.capacity, Arc::clone(&pool.properties))
        }
    }

    fn new(state: &ClusterState, node: &Node, traits: Arc<NodeProperties>) -> Self {
        let offer = Self::unnamed(state, &node.labels, node.capacity, traits)
            .with_older_release(state.older_release_of(node));
        // The cluster has agreed without this worker, which can no longer connect.
        let is_left_out = offer.older_release.is_some_and(|own| own < state.release.oldest_worker());
        Self { name: Some(node.name.clone()), lost: node.lost || is_left_out, drains: node.drains(), ..offer }
    }

    pub fn unnamed(
        state: &ClusterState,
        labels: &Labels,
        capacity: Capacity,
        traits: Arc<NodeProperties>,
    ) -> Self {
        let total = Amount {
            slots: capacity.slots.into(),
            cpu_millis: capacity.resources.cpu_millis.into(),
            memory_mib: capacity.resources.memory_mib.into(),
            disk_mib: traits.disk_mib.into(),
            devices: traits.devices.iter().map(|(kind, ids)| (kind.clone(), ids.len() as i64)).collect(),
            fair_parts: 0,
            fair_extra_mib: (capacity.fair_memory_mib() - Resources::DEFAULT.memory_mib).into(),
        };
        Self {
            name: None,
            labels: labels.clone(),
            release: state.release,
            older_release: None,
            has_network_guard: traits.attributes.contains_key(NETWORK_GUARD_ATTRIBUTE),
            lost: false,
            drains: false,
            traits,
            total,
        }
    }

    #[must_use]
    pub fn enforces_allow_lists(&self) -> bool {
        // The configuration of an older worker could set the attribute.
        self.has_network_guard && self.older_release.is_none_or(|own| own.has(Capability::NetworkRules))
    }

    pub fn with_older_release(self, older_release: Option<Release>) -> Self {
        Self { older_release, ..self }
    }

    /// Gives a worker that is still to come a name that differs from `other` in its last character. Any fixed name
    /// would let a job that requires it buy machines for ever.
    pub(crate) fn named_like(self, other: &NodeName) -> Self {
        let mut name = other.to_string();
        let digit = if name.pop() == Some('0') { '1' } else { '0' };
        name.push(digit);
        Self { name: name.parse().ok(), ..self }
    }

    /// Returns why the node could not take the job even if it were idle. `wanted` is the job's [`Amount`].
    pub fn mismatch<'a>(&'a self, job: &'a JobDefinition, wanted: &'a Amount) -> Option<Mismatch<'a>> {
        let more = job.requirements();
        let pool = &self.traits.pool;
        let taint = || self.traits.taints.difference(&more.tolerate).next().map(String::as_str);
        let shortage = || self.total.shortage(wanted).filter(|it| *it != Shortage::Slots);
        let machines =
            self.traits.attributes.get(DRIVER_ATTRIBUTE).filter(|_| self.release.has(Capability::Drivers));
        let is_common = |label: &str| COMMON_LABELS.iter().any(|common| common.eq_ignore_ascii_case(label));
        let needs_special_label =
            || machines.is_some() && !self.traits.attributes.contains_key(ALL_JOBS_ATTRIBUTE);
        let refuses_forks = || {
            machines.is_some_and(|kind| kind == REUSED_MACHINES)
                && self.labels.iter().all(|label| label != FORKS_LABEL)
        };
        let lacked_release =
            || job.needed_release.filter(|needed| self.older_release.is_some_and(|own| own < *needed));
        (self.lost.then_some(Mismatch::Lost))
            .or_else(|| self.labels.missing(&job.labels, self.release).next().map(Mismatch::Label))
            .or_else(|| {
                (needs_special_label() && job.labels.iter().all(is_common)).then_some(Mismatch::CommonLabels)
            })
            .or_else(|| more.require.as_ref().filter(|it| !self.matches(it)).map(Mismatch::Expression))
            .or_else(|| job.pool_condition().filter(|it| !self.matches(it)).map(Mismatch::Expression))
            .or_else(|| taint().map(Mismatch::Taint))
            .or_else(|| job.closed_pools.as_ref()?.contains(pool).then_some(Mismatch::Pool(pool)))
            .or_else(|| (*job.is_of_fork && refuses_forks()).then_some(Mismatch::ReusedMachine))
            .or_else(|| lacked_release().map(Mismatch::Release))
            .or_else(|| {
                (*job.needs_network_guard && !self.enforces_allow_lists()).then_some(Mismatch::NetworkGuard)
            })
            .or_else(|| shortage().map(Mismatch::TooSmall))
            .or(self.drains.then_some(Mismatch::Draining))
            // Release 0.1 reports a node with zero slots as full, not as too small.
            .or((self.total.slots < wanted.slots).then_some(Mismatch::Full(Shortage::Slots)))
    }

    pub fn matches(&self, expression: &Expression) -> bool {
        expression.is_true(&|name, test| self.has_value(name, test))
    }

    /// Returns whether any value of the attribute `name` passes `test`. A label `name=value` also counts as
    /// an attribute, and a plain label `name` has the value `true`.
    fn has_value(&self, name: &str, test: &dyn Fn(&str) -> bool) -> bool {
        match name {
            "name" => test(self.name.as_ref().map_or("", NodeName::as_str)),
            "pool" => test(&self.traits.pool),
            "cpus" => test(&(self.total.cpu_millis / 1000).to_string()),
            "memory_mib" => test(&self.total.memory_mib.to_string()),
            "disk_mib" => test(&self.total.disk_mib.to_string()),
            _ => {
                let mut labels =
                    self.labels.iter().map(|label| label.split_once('=').unwrap_or((label, "true")));
                self.traits.attributes.get(name).is_some_and(|value| test(value))
                    || labels.any(|(key, value)| key.eq_ignore_ascii_case(name) && test(value))
            }
        }
    }
}
