//! Clusters of real processes and real containers, seen from outside: over HTTP, through the command line,
//! through Docker.
//!
//! Helpers panic with a reason when they cannot continue, because that fails the test.
#![allow(clippy::unwrap_used, reason = "helpers of tests: a panic is the failure")]

pub mod browser;
pub mod client;
pub mod disks;
pub mod drill;
pub mod engine;
pub mod evidence;
pub mod faults;
pub mod faulty;
pub mod filler;
pub mod follower;
pub mod gather;
pub mod golden;
pub mod hangs;
pub mod history;
pub mod languages;
pub mod losses;
pub mod migration;
pub mod missing;
pub mod once;
pub mod oracle;
pub mod project;
pub mod prometheus;
pub mod push;
pub mod queue;
pub mod released;
pub mod report;
pub mod round;
pub mod stored;
pub mod submits;
pub mod upload;
pub mod visibility;
pub mod work;
pub mod workload;
pub mod world;

use std::time::{SystemTime, UNIX_EPOCH};

pub use fixtures::wait::until;
pub use testbed::{
    addresses, binary, clones, cluster, containers, freezer, link_quality, node, now_nanos, shim, small_disk,
    wires,
};

#[must_use]
pub fn now_millis() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}
