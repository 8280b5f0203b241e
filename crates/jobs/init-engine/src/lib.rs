//! The part of `troupe-init` that runs a job's Docker [engine], and [connects the job](docker) to it.

#![cfg(target_os = "linux")]

pub mod docker;
pub mod engine;
