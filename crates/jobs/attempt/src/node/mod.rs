//! The settings and services that all attempts of a node share.

pub(crate) mod devices;
pub mod materials;
pub mod mirrors;
pub mod options;
pub mod peer;
pub(crate) mod permissions;
pub(crate) mod reads;
pub(crate) mod replica;
pub(crate) mod run_commits;
pub(crate) mod secrets;
pub mod services;
pub(crate) mod shell_registry;
pub mod toolkit;
