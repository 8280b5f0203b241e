//! The actors of a node: the queue with its scheduler, the runners of attempts, and the gateway to other
//! nodes.
//!
//! Must not depend on how people are served (node) or how consensus is reached (raft-store).

pub mod announce;
pub mod app;
pub mod attempt;
pub mod bulk;
pub mod checkup;
mod clock;
pub mod contexts;
pub mod fitness;
pub mod gateway;
pub mod health;
pub mod isolation;
pub mod keys;
pub mod mailbox;
pub mod metrics;
pub mod mint;
mod post;
pub mod published;
pub mod queue;
pub mod root;
pub mod runner;
pub mod secrets;
pub mod supervisor;

pub use raft_store::replica;

pub use faults::plant as plant_faults;
