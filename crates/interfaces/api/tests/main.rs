//! The parts of the API that work without a node. The tests of `node` call the operations.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod archive;
mod dates;
mod events;
mod failed_tests;
mod health;
mod log_search;
mod log_steps;
mod log_text;
mod network_proposals;
mod openapi;
mod requests;
mod routing;
mod settings_catalog;
mod settings_migration;
mod stuck_work;
mod usage;
