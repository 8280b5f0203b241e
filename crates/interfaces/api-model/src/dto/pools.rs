//! Pools, their demand and their machines as the API shows them.

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::{ClusterState, PoolDemand};
use domain::{Capacity, FORKS_LABEL, MachineState, NodeProperties, PoolSettings, Resources, TrustLevel};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{by_name, names};
use crate::problem::Problem;

/// What each worker of a pool offers, and how the pool follows the demand.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(transform = require_nothing)]
pub struct PoolSettingsView {
    /// Name in the peers' `pools.providers`; null if something else follows the demand, such as Kubernetes.
    pub provider: Option<String>,
    /// Least number of machines.
    pub min: u32,
    /// Greatest number of machines, at most 10000.
    pub max: u32,
    /// Labels that jobs can ask for in `runs-on`.
    pub labels: Vec<String>,
    /// Maximum number of attempts on one worker, 1 to 1024.
    pub slots: u16,
    /// CPU for the jobs of one worker, in thousandths of a CPU.
    pub cpu_millis: u32,
    /// Memory for the jobs of one worker, in MiB.
    pub memory_mib: u32,
    /// Disk space that the jobs of one worker can reserve, in MiB.
    pub disk_mib: u32,
    /// Attributes that the expressions of jobs can test. `os` is `linux` unless it is given.
    pub attributes: BTreeMap<String, String>,
    /// The workers take only jobs that tolerate all of these taints.
    pub taints: BTreeSet<String>,
    /// Number of devices of each kind that a worker's `node.devices` has.
    pub devices: BTreeMap<String, u8>,
    /// True to delete each machine after one attempt. Needs a provider, and 1 slot.
    pub single_job: bool,
    /// True to run the jobs of forks here. They then run only in such pools.
    pub forks: bool,
    /// Highest trust level of the jobs that its machines take. Null is `fork` for a pool with `forks` whose machines run
    /// several jobs, and otherwise `protected_ref`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trust: Option<PoolTrust>,
    /// Least time between two rounds of new machines.
    pub cooldown_seconds: u32,
    /// Time after which a machine without jobs is deleted.
    pub idle_seconds: u32,
    /// Time within which a new machine must be able to work.
    pub start_seconds: u32,
}

/// How far the machines of a pool are trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
#[value(rename_all = "snake_case")]
pub enum PoolTrust {
    /// Only jobs that get no secrets.
    Fork,
    /// Also the jobs of branches, unless they have an environment.
    Branch,
    /// All jobs.
    ProtectedRef,
}

impl From<PoolTrust> for TrustLevel {
    fn from(trust: PoolTrust) -> Self {
        match trust {
            PoolTrust::Fork => Self::Fork,
            PoolTrust::Branch => Self::Branch,
            PoolTrust::ProtectedRef => Self::ProtectedRef,
        }
    }
}

impl From<TrustLevel> for PoolTrust {
    fn from(level: TrustLevel) -> Self {
        match level {
            TrustLevel::Fork | TrustLevel::OutsideEvent => Self::Fork,
            TrustLevel::Branch => Self::Branch,
            TrustLevel::ProtectedRef => Self::ProtectedRef,
        }
    }
}

/// One schema describes requests and answers, and a request may leave out any field.
fn require_nothing(schema: &mut schemars::Schema) {
    schema.remove("required");
}

impl Default for PoolSettingsView {
    fn default() -> Self {
        Self {
            provider: None,
            min: 0,
            max: 10,
            labels: vec!["linux".to_owned()],
            slots: 1,
            cpu_millis: 2000,
            memory_mib: 4096,
            disk_mib: 0,
            attributes: BTreeMap::new(),
            taints: BTreeSet::new(),
            devices: BTreeMap::new(),
            single_job: false,
            forks: false,
            trust: None,
            cooldown_seconds: 5,
            idle_seconds: 300,
            start_seconds: 600,
        }
    }
}

impl PoolSettingsView {
    pub fn into_settings(mut self, pool: String) -> Result<PoolSettings, Problem> {
        names::check_labels(&self.labels).map_err(|why| Problem::invalid("labels", why))?;
        if self.devices.len() > domain::limits::MAX_NODE_PROPERTIES {
            return Err(Problem::invalid("devices", "there are too many kinds"));
        }
        self.attributes.entry("os".to_owned()).or_insert_with(|| "linux".to_owned());
        let Self { provider, min, max, slots, cpu_millis, memory_mib, disk_mib, attributes, taints, .. } =
            self;
        // Only the workers know the ids, and the demand needs only their number.
        let devices = self
            .devices
            .into_iter()
            .map(|(kind, count)| (kind.into(), (0..count).map(|id| id.to_string().into()).collect()));
        Ok(PoolSettings {
            provider,
            min,
            max,
            labels: self.labels.into_iter().chain(self.forks.then(|| FORKS_LABEL.to_owned())).collect(),
            capacity: Capacity { resources: Resources { cpu_millis, memory_mib }, slots },
            properties: NodeProperties { pool, attributes, taints, disk_mib, devices: devices.collect() }
                .into(),
            is_single_job: self.single_job,
            cooldown_seconds: self.cooldown_seconds,
            idle_seconds: self.idle_seconds,
            start_seconds: self.start_seconds,
            chosen_trust: self.trust.map(TrustLevel::from).into(),
        })
    }

    #[must_use]
    pub fn new(pool: &PoolSettings) -> Self {
        Self {
            provider: pool.provider.clone(),
            min: pool.min,
            max: pool.max,
            labels: pool.labels.iter().filter(|label| *label != FORKS_LABEL).map(str::to_owned).collect(),
            slots: pool.capacity.slots,
            cpu_millis: pool.capacity.resources.cpu_millis,
            memory_mib: pool.capacity.resources.memory_mib,
            disk_mib: pool.properties.disk_mib,
            attributes: pool.properties.attributes.clone(),
            taints: pool.properties.taints.clone(),
            devices: by_name(&pool.properties.devices, |ids| ids.len() as u8),
            single_job: pool.is_single_job,
            forks: pool.takes_forks(),
            trust: pool.chosen_trust.map(PoolTrust::from),
            cooldown_seconds: pool.cooldown_seconds,
            idle_seconds: pool.idle_seconds,
            start_seconds: pool.start_seconds,
        }
    }
}

/// A pool of nodes, and the demand for it.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct PoolView {
    /// Name of the pool.
    pub name: String,
    /// Number of its nodes that are not lost.
    pub nodes: u32,
    /// Number of nodes that its running and queued jobs need, within `min` and `max`.
    pub wanted_nodes: u32,
    /// Number of queued jobs that would start if it had more nodes.
    pub unmet_jobs: u32,
    /// Highest trust level of the jobs that it takes.
    pub trust: String,
    /// Its settings; null if it only exists because nodes name it.
    pub settings: Option<PoolSettingsView>,
    /// Machines that may exist at its provider.
    pub machines: Vec<MachineView>,
    /// The last failure of its provider or of a machine.
    pub failure: Option<String>,
    /// Time of that failure.
    pub failed_at: Option<u64>,
    /// Time before which it adds no machine, because its last ones have failed; null if none has.
    pub paused_until: Option<u64>,
    /// The last worker that has joined with these settings; null if none has.
    pub last_worker: Option<WorkerSampleView>,
}

/// What a worker of a pool had when it joined. The pool grows only for jobs that one of its last workers suits.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct WorkerSampleView {
    /// Name of the worker.
    pub name: String,
    /// Its attributes, with those that it has found out by itself, such as `arch`.
    pub attributes: BTreeMap<String, String>,
    /// Number of its devices of each kind.
    pub devices: BTreeMap<String, usize>,
}

/// A machine of an elastic pool.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct MachineView {
    /// Name of the machine and of its worker.
    pub name: String,
    /// `starting`, `idle`, `busy` or `deleting`.
    pub state: String,
    /// Time when the leader asked for it.
    pub added_at: u64,
}

/// The pool that was changed.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct PoolReply {
    /// Name of the pool.
    pub name: String,
}

impl PoolView {
    pub fn from_state(state: &ClusterState, name: String, demand: PoolDemand) -> Self {
        let machines = state.machines_of(&name).map(|(name, machine)| {
            let word = match machine.state {
                _ if state.is_starting(machine) => "starting",
                MachineState::Joined(id) if state.held_jobs(id).next().is_some() => "busy",
                MachineState::Starting | MachineState::Joined(_) => "idle",
                MachineState::Deleting => "deleting",
            };
            MachineView { name: name.to_string(), state: word.to_owned(), added_at: machine.added_at.0 }
        });
        let pool = state.pools.get(&name);
        let (failed_at, failure) =
            pool.and_then(|pool| pool.last_failure.as_ref()).map(|(at, why)| (at.0, why.to_string())).unzip();
        let settings = pool.map(|pool| PoolSettingsView::new(&pool.settings));
        let machines = machines.collect();
        let PoolDemand { nodes, unmet_jobs, wanted: wanted_nodes, .. } = demand;
        let paused_until = pool.filter(|pool| pool.is_failing()).map(|pool| pool.next_growth().0);
        let last_worker = pool.and_then(|pool| pool.samples.last()).map(|sample| WorkerSampleView {
            name: sample.name.to_string(),
            attributes: sample.properties.attributes.clone(),
            devices: by_name(&sample.properties.devices, BTreeSet::len),
        });
        Self {
            trust: state.pool_trust(&name).as_str().to_owned(),
            name,
            nodes,
            wanted_nodes,
            unmet_jobs,
            settings,
            machines,
            failure,
            failed_at,
            paused_until,
            last_worker,
        }
    }

    pub const COLUMNS: [&str; 7] =
        ["name", "nodes", "starting", "wanted", "unmet jobs", "limits", "provider"];

    #[must_use]
    pub fn into_row(self) -> Vec<String> {
        let starting = self.machines.iter().filter(|machine| machine.state == "starting").count() as u32;
        let (limits, provider) =
            self.settings.map(|own| (format!("{} to {}", own.min, own.max), own.provider)).unzip();
        let counts =
            [self.nodes, starting, self.wanted_nodes, self.unmet_jobs].map(|count| count.to_string());
        let texts = [limits, provider.flatten()].map(|text| text.unwrap_or_else(|| "-".to_owned()));
        [self.name].into_iter().chain(counts).chain(texts).collect()
    }
}
