//! The settings and services that all attempts of a node share.

pub(crate) mod activity;
pub(crate) mod devices;
pub(crate) mod materials;
pub(crate) mod mirrors;
pub(crate) mod options;
pub(crate) mod payoffs;
pub(crate) mod peer;
pub(crate) mod permissions;
pub(crate) mod reads;
pub(crate) mod replica;
pub(crate) mod run_commits;
pub(crate) mod secrets;
pub(crate) mod services;
pub(crate) mod shell_registry;
pub(crate) mod toolkit;
