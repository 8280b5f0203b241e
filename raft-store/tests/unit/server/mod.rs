//! Tests one node behind a real cluster port.

mod access;
pub(crate) mod alone;
mod claims;
mod hostile;
mod releases;
mod snapshots;
