//! Tests the protocols of the services over their sockets, on a cluster in memory.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on stops")]

mod artifacts;
mod build;
mod caches;
mod client;
#[path = "../../../../output/replication/tests/support/mod.rs"]
mod support;
