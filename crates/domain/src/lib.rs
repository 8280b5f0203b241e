//! The pure core of Troupe: job model, queue, planner and replicated state machine.
//!
//! Never reads a clock, a random source, a file or a socket. Time, ids and randomness are parameters.

mod apply;
mod authority;
mod authorization;
mod branches;
mod change;
mod command;
mod effect;
mod format;
mod ids;
pub mod invariants;
mod leases;
pub mod limits;
mod model;
pub mod names;
mod plan;
mod planted_bugs;
mod query;
mod queue;
mod release;
mod replicas;
mod reply;
pub mod settings;
mod sharing;
mod state;
mod table;
mod trust;

pub use apply::*;
pub use authority::Authority;
pub use authorization::{Asker, Denial};
pub use change::{Change, ChangeId, Changed, JobChange, NodeChange, RunChange};
pub use command::{Command, Entry};
pub use effect::Effect;
pub use format::{Added, FIRST_FORMAT, FORMAT, in_version, write_format};
pub use ids::{
    AttemptId, BootId, ClusterId, DeliveryId, Fence, JobId, KeyId, NodeId, NodeName, ParseIdError, RepoId,
    RepoName, RunId, RunKey, Timestamp, TokenId,
};
pub use leases::{Absence, Absences, Correction, Heartbeat, LeaseTable, NotRenewed, Unheld};
pub use model::*;
pub use plan::{Plan, Planner};
#[cfg(feature = "test-faults")]
pub use planted_bugs::{plant as plant_bugs, plant_divergence};
pub use query::JobCounts;
pub use queue::{
    Account, Allowance, Amount, Contents, Count, DEFAULT_POOL, Explanation, Expression, ExpressionError,
    LimitKind, Limits, Machine, Machines, Meter, Mismatch, MissingLabels, NodeTraits, Policy, ReachedLimit,
    Reason, RepoGroup, Requirements, Scope, Shortage, Standing, Strategy, Tally, Turn, Waits, check_word,
};
pub use release::Release;
pub use replicas::Replicas;
pub use reply::{Refusal, Reply};
pub use state::{ClusterState, Devices, Outputs, QueueKey};
pub use table::Table;
pub use trust::{Resource, TrustLevel, TrustSettings, Verified, VolumeScope, full_refs};

/// The log index at which a command is applied.
pub type LogIndex = u64;

/// Shared text, for fields that many records have in common.
fn shared_str(text: &str) -> std::sync::Arc<str> {
    // The default needs no allocation.
    if text.is_empty() { std::sync::Arc::default() } else { text.into() }
}

/// As [`shared_str`], for lists.
fn shared_list<T: Clone>(items: &[T]) -> std::sync::Arc<[T]> {
    if items.is_empty() { std::sync::Arc::default() } else { items.into() }
}
