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
