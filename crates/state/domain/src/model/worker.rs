//! Records of workers, of pools, and of the machines that pools create (docs/adr/0049, 0050).

use std::sync::Arc;
use std::time::Duration;

use common::Backoff;
use serde::{Deserialize, Serialize};

use crate::limits::MAX_WORKERS;
use crate::{
    BootId, Capacity, Job, Labels, NodeId, NodeName, NodeProperties, Refusal, Run, SinceFormat, Timestamp,
    TrustLevel, check_identifier, invalid,
};

/// The same for machines that were paid for. A pool that cannot work thus ends at four machines a day.
const WASTE_BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(6 * 3600));

/// The pause after a failed round. It doubles with each further one.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(300));

const DAY_SECONDS: u32 = 24 * 3600;

/// Leaves room for the rest of a machine's name.
const MAX_POOL_NAME_BYTES: usize = 40;

/// While a pool has this label, every job of a fork asks for it.
pub const FORKS_LABEL: &str = "troupe-forks";

/// A node that only runs jobs. Once it has registered, it also has a [`crate::Node`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Worker {
    pub name: NodeName,
    /// Comes from the token, so a worker cannot choose whose jobs it gets.
    pub pool: String,
    pub kind: WorkerKind,
    /// SHA-256 of the certificate request that may be signed for it.
    pub request: [u8; 32],
    /// The peer that it has linked to last.
    pub peer: Option<NodeId>,
    /// How many attempts were placed on it.
    pub attempts: u64,
    /// The process that has linked last. No other one may register, or see the worker's jobs.
    pub boot: SinceFormat<4, Option<BootId>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum WorkerKind {
    /// Stays until somebody removes it.
    Permanent,
    /// Joined with a reusable token. Is removed once it is gone.
    Ephemeral,
    /// Runs on the [`PoolMachine`] of the same name.
    Elastic,
}

/// What a join token for workers allows.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WorkerGrant {
    pub pool: String,
    pub is_reusable: bool,
}

/// What the workers of a pool offer, and how many there may be.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PoolSettings {
    /// A name in the peers' `pools.providers`. None if something else follows the demand, such as Kubernetes.
    pub provider: Option<String>,
    pub min: u32,
    pub max: u32,
    pub labels: Labels,
    pub capacity: Capacity,
    /// Also holds the pool's name.
    pub properties: Arc<NodeProperties>,
    /// Whether each machine runs one attempt only.
    pub is_single_job: bool,
    /// The least time between two rounds of new machines.
    pub cooldown_seconds: u32,
    /// A machine without jobs is deleted after this time.
    pub idle_seconds: u32,
    /// A machine must be able to work within this time.
    pub start_seconds: u32,
    /// Read it with [`Self::trust`].
    pub chosen_trust: SinceFormat<4, Option<TrustLevel>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Pool {
    pub settings: Arc<PoolSettings>,
    /// When machines were last added, or when that round failed. Pauses count from here.
    pub grown_at: Timestamp,
    /// Rounds of new machines that have failed since a machine last took its first job.
    pub failed_rounds: u32,
    pub last_failure: Option<(Timestamp, Arc<str>)>,
    /// Rounds of machines that were paid for and never worked, since a machine last started its first job.
    pub wasted_rounds: SinceFormat<4, u32>,
    /// When the last of these rounds failed.
    pub wasted_at: SinceFormat<4, Timestamp>,
    /// The last workers that have joined with these settings, oldest first.
    pub samples: SinceFormat<4, Vec<WorkerSample>>,
    /// When the last of them joined. Zero if the pool was set since, so that it checks them at once.
    pub sampled_at: SinceFormat<4, Timestamp>,
}

/// What a new worker of a pool really offered.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WorkerSample {
    pub name: NodeName,
    pub labels: Labels,
    pub capacity: Capacity,
    pub properties: Arc<NodeProperties>,
    /// The worker's release, if that was earlier than the agreed one.
    pub older_release: SinceFormat<5, Option<crate::Release>>,
}

/// A machine that may exist at a provider. It is recorded before the provider is asked, and until the provider has
/// deleted it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PoolMachine {
    /// The pool's settings when the machine was added.
    pub settings: Arc<PoolSettings>,
    /// SHA-256 of the secret with which it joins.
    pub token_hash: [u8; 32],
    pub added_at: Timestamp,
    pub state: MachineState,
    /// Set while it has got jobs, but has started none.
    pub probation: SinceFormat<4, Option<Probation>>,
}

/// What has become of the jobs of a machine that has started none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Probation {
    /// They are still placed, or were taken back.
    AwaitsStart,
    /// It has lost one, which may be that job's fault.
    LostJob,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MachineState {
    Starting,
    Joined(NodeId),
    Deleting,
}

impl Pool {
    /// Returns whether machines have failed, and no new one has worked since.
    #[must_use]
    pub fn is_failing(&self) -> bool {
        self.failed_rounds > 0 || *self.wasted_rounds > 0
    }

    /// Returns when the pool may add machines again.
    #[must_use]
    pub fn next_growth(&self) -> Timestamp {
        let pause = |backoff: Backoff, rounds: u32| {
            rounds.checked_sub(1).map_or(0, |doublings| backoff.delay(doublings).as_millis() as u64)
        };
        let cooldown = u64::from(self.settings.cooldown_seconds) * 1000;
        let after_round = self.grown_at.plus_millis(cooldown.max(pause(BACKOFF, self.failed_rounds)));
        after_round.max(self.wasted_at.plus_millis(pause(WASTE_BACKOFF, *self.wasted_rounds)))
    }

    /// Returns whether failures keep the pool from adding machines.
    #[must_use]
    pub fn is_paused(&self, now: Timestamp) -> bool {
        self.is_failing() && self.next_growth() > now
    }
}

impl PoolMachine {
    /// Returns whether the time within which it must be able to work is over.
    pub fn is_overdue(&self, now: Timestamp) -> bool {
        now.millis_since(self.added_at) >= u64::from(self.settings.start_seconds) * 1000
    }
}

impl PoolSettings {
    #[must_use]
    pub fn name(&self) -> &String {
        &self.properties.pool
    }

    #[must_use]
    pub fn takes_forks(&self) -> bool {
        self.labels.iter().any(|label| label == FORKS_LABEL)
    }

    /// Returns whether both describe the same machines.
    pub fn has_same_machines(&self, other: &Self) -> bool {
        (&self.labels, self.capacity, &self.properties, self.is_single_job)
            == (&other.labels, other.capacity, &other.properties, other.is_single_job)
            && self.trust() == other.trust()
    }

    pub fn check(&self) -> Result<(), Refusal> {
        if self.name().len() > MAX_POOL_NAME_BYTES || self.name().parse::<NodeName>().is_err() {
            return Err(invalid(
                "the pool's name",
                format!("use 1 to {MAX_POOL_NAME_BYTES} characters of a-z, 0-9 and -"),
            ));
        }
        self.properties.check().map_err(|why| invalid("the pool", why))?;
        self.provider
            .iter()
            .try_for_each(|name| check_identifier("provider", name))
            .map_err(|why| invalid("provider", why))?;
        if self.is_single_job && self.provider.is_none() {
            return Err(invalid("single_job", "name a provider, which deletes each machine after its job"));
        }
        if self.is_single_job && self.capacity.slots > 1 {
            return Err(invalid("slots", "a machine for a single job has 1 slot"));
        }
        if *self.chosen_trust == Some(TrustLevel::OutsideEvent) {
            return Err(invalid(
                "trust",
                "outside events get the secrets of a protected ref; use protected_ref",
            ));
        }
        let ranges = [
            ("max", self.max, 0, MAX_WORKERS as u32),
            ("min", self.min, 0, self.max),
            ("slots", self.capacity.slots.into(), 1, 1024),
            ("cpu_millis", self.capacity.resources.cpu_millis, 100, 4_096_000),
            ("memory_mib", self.capacity.resources.memory_mib, 16, 1 << 26),
            ("cooldown_seconds", self.cooldown_seconds, 0, DAY_SECONDS),
            ("idle_seconds", self.idle_seconds, 1, DAY_SECONDS),
            ("start_seconds", self.start_seconds, 1, DAY_SECONDS),
        ];
        let wrong = ranges.into_iter().find(|(_, value, from, to)| !(from..=to).contains(&value));
        wrong.map_or(Ok(()), |(field, value, from, to)| {
            Err(invalid(field, format!("it is {value}, expected {from} to {to}")))
        })
    }

    /// Returns the administrator's choice. Without one, machines that run the jobs of forks one after another have their
    /// level, and all others are trusted fully.
    #[must_use]
    pub fn trust(&self) -> TrustLevel {
        let keeps_code_of_forks = self.takes_forks() && !self.is_single_job;
        self.chosen_trust.unwrap_or(if keeps_code_of_forks {
            TrustLevel::Fork
        } else {
            TrustLevel::ProtectedRef
        })
    }
}

/// Returns the level that a machine must have for a job. An environment's secrets may be meant for few refs.
pub fn needed_trust(run: &Run, job: &Job) -> TrustLevel {
    match run.event.privilege() {
        TrustLevel::Branch if job.environment.is_some() => TrustLevel::ProtectedRef,
        level => level,
    }
}
