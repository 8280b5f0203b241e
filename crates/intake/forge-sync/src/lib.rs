//! Keeps people, their roles and enabled repositories in line with the connections (docs/adr/0038).
//!
//! The crates `forge-api` and `sign-in` make the requests. This crate decides which are due, and puts the answers
//! into the replicated state.

mod access;
mod addresses;
mod checkup;
mod comparison;
mod connector;
mod deliveries;
mod environments;
mod error;
mod job_tokens;
mod missed_changes;
mod missed_deliveries;
mod organizations;
mod people;
mod polling;
mod reporting;
mod repos;
mod reruns;
mod server;
mod watcher;
mod webhooks;

pub use addresses::callback_url;
pub use checkup::{CheckOutcome, CheckResult};
pub use connector::Connector;
pub use deliveries::Admission;
pub use environments::RuleCopier;
pub use error::Error;
pub use job_tokens::NoToken;
pub use people::Renewal;
pub use repos::Enabling;
pub use reruns::{NoRerun, rerun_commands};
pub use server::{ConnectionSecrets, Server};
