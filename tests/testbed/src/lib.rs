//! The clusters of tests. A [`cluster::Plan`] describes one and writes its files. [`cluster::Cluster`] runs its nodes as
//! processes, and the tests of `node` also run them inside their own process.
//!
//! Helpers panic with a reason when they cannot continue, because that fails the test.
#![allow(clippy::unwrap_used, reason = "helpers of tests: a panic is the failure")]

pub mod addresses;
pub mod binary;
pub mod clones;
pub mod cluster;
pub mod containers;
mod dialer;
pub mod freezer;
pub mod link_quality;
pub mod node;
mod plan;
pub mod shim;
pub mod small_disk;
pub mod wires;

use std::time::{SystemTime, UNIX_EPOCH};

#[must_use]
pub fn now_nanos() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as u64
}
