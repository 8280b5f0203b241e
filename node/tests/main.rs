//! The crate's tests, in one binary: each further binary would compile and link the same code again.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod api;
mod artifacts;
mod bad_deliveries;
mod bad_ingress;
mod bad_pushes;
mod bad_sources;
mod bench;
mod caches;
mod cli;
mod cli_addresses;
mod cli_artifacts;
mod cli_backup;
mod cli_cluster;
mod cli_logs;
mod cli_people;
mod cli_run;
mod cli_support;
mod config;
mod docker_engines;
mod docker_faithful;
mod docker_inputs;
mod docker_package;
mod docker_run;
mod docker_trust;
mod doors;
mod events;
mod hooks;
mod interfaces;
mod members;
mod openapi;
mod openapi_answers;
mod openapi_support;
mod run_support;
mod secrets;
mod settings;
mod support;
mod tokens;
mod toolkit;
mod trust;
mod trust_support;
mod web;
mod web_log;
