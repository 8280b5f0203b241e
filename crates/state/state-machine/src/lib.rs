//! The commands that Raft replicates, and the rules by which each changes the state.
//!
//! Never reads a clock, a random source, a file or a socket. Time, ids and randomness are parameters.

mod apply;
mod audit;
mod authority;
mod authorization;
mod command;
mod effect;
mod history_expiry;

pub use apply::*;
pub use authority::*;
pub use authorization::*;
pub use command::*;
pub use effect::*;
pub use history_expiry::*;
