//! The job queue: the leader's children that take a delivery to runs, and a job to a node.
//!
//! In the order in which they meet a push:
//!
//! - [`expansions`] has a node turn the delivery into runs.
//! - [`scheduler`] places the queued jobs on nodes.
//! - [`dispatcher`] tells those nodes to start them.
//! - [`leases`] takes jobs back from nodes that have gone silent.
//! - [`decider`] evaluates the jobs that depend on how others ended.
//! - [`timer`] starts scheduled workflows, and ends the backoff of jobs.

pub(crate) mod cron;
pub(crate) mod decider;
pub(crate) mod dispatcher;
pub(crate) mod expansions;
pub(crate) mod granted_leases;
mod heartbeats;
pub(crate) mod intents;
pub(crate) mod leases;
pub(crate) mod scheduler;
pub(crate) mod timer;

pub use cron::next_time;
pub use heartbeats::HeartbeatReceiver;

pub use crate::leader::Options;
