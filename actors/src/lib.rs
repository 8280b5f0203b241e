//! The actors of a node: the queue with its scheduler, the runners of attempts, and the gateway to other
//! nodes.

pub mod announce;
pub mod bulk;
pub mod checkup;
pub mod fitness;
mod forges;
pub mod gateway;
pub mod health;
pub mod keys;
mod leader;
pub mod mailbox;
pub mod metrics;
pub mod providers;
pub mod queue;
pub mod root;
pub mod runner;
pub mod shells;
pub mod supervisor;
mod upkeep;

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
    pub use crate::queue::expansions::{Action, plan_actions};
    pub use crate::queue::intents::{Intent, Intents};
    pub use crate::queue::leases::Leases;
    pub use crate::queue::timer::missed_and_next_times;
    pub use crate::runner::margin::{ClockReading, HALF_LIFE, Margin};
    pub use crate::runner::reaper::parse_directory_name;
    pub use crate::upkeep::resealing::{UnreadableSecrets, reseal_commands};
}
