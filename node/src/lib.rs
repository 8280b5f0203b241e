//! The node: wiring, configuration, HTTP API, CLI and telemetry.
//!
//! It is a library only so that tests can use its parts. The binary is `troupe`.

pub mod api;
mod backup;
pub mod cli;
pub mod config;
mod health;
mod http;
mod open_files;
pub mod server;
mod surviving;
pub mod telemetry;
pub mod tree;
mod web;
