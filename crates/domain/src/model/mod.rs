//! The records of the replicated state, and the data that commands carry. Every record is part of the state
//! hash.

mod action;
mod attempt;
mod blob;
mod cache;
mod concurrency;
mod delivery;
mod environment;
mod event;
mod job;
mod membership;
mod node;
mod notification;
mod outcome;
mod repo;
mod resources;
mod retry;
mod run;
mod secret;
mod spec;
mod split_record;
mod token;
mod trigger;
mod workflow_summary;

pub use action::*;
pub use attempt::*;
pub use blob::*;
pub use cache::*;
pub use concurrency::*;
pub use delivery::*;
pub use environment::*;
pub use event::*;
pub use job::*;
pub use membership::*;
pub use node::*;
pub use notification::*;
pub use outcome::*;
pub use repo::*;
pub use resources::*;
pub use retry::*;
pub use run::*;
pub use secret::*;
pub use spec::*;
pub use token::*;
pub use trigger::*;
pub use workflow_summary::*;
