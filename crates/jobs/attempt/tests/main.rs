//! The crate's tests, in one binary: each further binary would compile and link the same code again.

#![allow(clippy::unwrap_used, reason = "tests: a panic is the failure")]

mod action_inputs;
mod blame;
mod checkout;
mod credentials;
mod directories;
mod failure_excerpt;
mod golden;
mod job_containers;
mod marks;
mod materials;
mod mirrors;
mod node_steps;
mod nodejs;
mod nodejs_lists;
mod outcome;
mod permissions;
mod reads;
mod report;
mod resource_use;
mod secrets;
mod shell_place;
mod shell_registry;
mod stored;
mod test_tally;
mod workspace;
