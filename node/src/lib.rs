//! The node: configuration, wiring, the HTTP listener, the command line and telemetry.
//!
//! It is a library only so that tests can use its parts. The binary is `troupe`.

mod admin_socket;
mod attempt_options;
mod backups;
pub mod cli;
pub mod config;
mod disk_fitness;
pub mod driver;
mod engine_options;
mod headroom;
mod http;
#[doc(hidden)]
pub mod internals;
mod live_config;
mod log_queue;
mod logging;
mod managed_keys;
mod open_files;
mod proofs;
pub mod server;
mod task_host;
pub mod telemetry;
mod trace_export;
pub mod watchdog;
mod wiring;
