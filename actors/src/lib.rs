//! The supervision tree of a node. docs/internals/actors.md has a picture of it.
//!
//! Start at [`root`], which builds the tree from three parts:
//!
//! - [`gateway`] carries requests between nodes.
//! - [`leader`] works only while this node leads. It runs the job [`queue`], talks to [`forges`], and does
//!   the cluster's [`upkeep`].
//! - [`runner`] runs the attempts that the leader has placed on this node.
//!
//! [`supervisor`], [`child`], [`mailbox`] and [`health`] are what all actors are built with.

pub mod announce;
pub mod bulk;
pub mod checkup;
pub mod child;
pub mod fitness;
mod forges;
pub mod gateway;
pub mod health;
pub mod keys;
mod leader;
pub mod mailbox;
pub mod metrics;
pub mod providers;
mod pulse;
pub mod queue;
pub mod root;
pub mod runner;
pub mod shells;
pub mod supervisor;
mod upkeep;
mod wakeups;

pub use raft_store::replica;

pub use faults::enable_state_machine_bugs as plant_faults;

/// Private items that this crate's tests use. No other crate may use them.
#[doc(hidden)]
pub mod internals {
    pub use crate::forges::outbox::lanes::{
        BACKOFF, Failure, Lanes, MAX_REQUESTS, MAX_REQUESTS_PER_SERVER, Queued,
    };
    pub use crate::gateway::envelope::{decode, encode};
    pub use crate::health::{ChildInfo, RestartLimit};
    pub use crate::pulse::{STALL_CHECKS, Sample, StallDetector, Verdict};
    pub use crate::queue::cron::schedule_times;
    pub use crate::queue::expansions::{Action, plan_actions};
    pub use crate::queue::granted_leases::Leases;
    pub use crate::queue::intents::{Intent, Intents};
    pub use crate::runner::margin::{ClockReading, HALF_LIFE, Margin};
    pub use crate::runner::reaper::parse_directory_name;
    pub use crate::upkeep::resealing::{ResealError, UnreadableSecrets, reseal, reseal_commands};
}
