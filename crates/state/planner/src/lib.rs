//! The decisions of the leader: where jobs run, which leases have expired, and how many machines pools need.
//!
//! Never reads a clock, a random source, a file or a socket. Time, ids and randomness are parameters.

mod leases;
mod plan;

pub use leases::*;
pub use plan::*;
