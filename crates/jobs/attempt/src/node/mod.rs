//! The settings and services that all attempts of a node share.

pub(crate) mod activity;
pub(crate) mod devices;
pub(crate) mod local_peer;
pub(crate) mod materials;
pub(crate) mod options;
pub(crate) mod payoffs;
pub(crate) mod peer;
pub(crate) mod replica;
pub(crate) mod run_commits;
pub(crate) mod services;
pub(crate) mod toolkit;
