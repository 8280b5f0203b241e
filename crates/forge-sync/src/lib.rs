//! Keeps people, their roles and enabled repositories in line with the connections (docs/adr/0038).
//!
//! The crates `forge-api` and `sign-in` make the requests. This crate decides which are due, and puts the answers
//! into the replicated state.

mod connector;
mod deliveries;
mod error;
mod job_apps;
mod missed_deliveries;
mod people;
mod repos;
mod reruns;
mod server;
mod watcher;

pub use connector::Connector;
pub use deliveries::{Admission, accept_command};
pub use error::Error;
pub use people::Renewal;
pub use reruns::{NoRerun, rerun_commands};
pub use server::{ConnectionSecrets, Server};
