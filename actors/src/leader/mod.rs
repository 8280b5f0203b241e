//! Starts the leader's work when this node becomes the leader, and stops it when the node no longer leads.
//!
//! That work has three parts: the [`queue`](crate::queue), the exchange with [`forges`](crate::forges), and
//! [`upkeep`](crate::upkeep). Each of their actors and tasks is a child of one supervisor, and gets a
//! [`LeaderContext`].
//!
//! An effect (a notice of the state machine about an applied entry) only wakes a child. Each child regularly
//! derives all its decisions from the replicated state, so a lost effect causes nothing worse than a delay.

mod context;
mod options;
mod supervisor;

pub(crate) use context::LeaderContext;
pub use options::Options;
pub(crate) use supervisor::child;
