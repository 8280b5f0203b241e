//! The crate's tests, in one binary: each further binary would compile and link the same code again.

#![allow(clippy::unwrap_used, reason = "tests: a panic is the failure")]

mod action_inputs;
mod blame;
mod checkout;
mod churn;
mod compiler_caches;
mod container_files;
mod container_step;
mod credentials;
mod directories;
mod failure_excerpt;
mod forwards;
mod golden;
mod hashes;
mod image_materials;
mod job_containers;
mod layers;
mod machine_names;
mod materials;
mod memory_ledger;
mod mirrors;
mod node_steps;
mod nodejs;
mod nodejs_lists;
mod outcome;
mod payoffs;
mod permissions;
mod pinned_images;
mod reads;
mod report;
mod resource_use;
mod run_variables;
mod secrets;
mod shell_place;
mod shell_registry;
mod shortcut_payoff;
mod shortcut_rule;
mod spares;
mod stamp;
mod stored;
mod symlinks;
mod test_tally;
mod tracked;
mod trash;
mod workspace;
