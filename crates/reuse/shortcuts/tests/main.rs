//! The crate's tests, in one binary: each further binary would compile and link the same code again.

#![allow(clippy::unwrap_used, reason = "tests: a panic is the failure")]

mod churn;
mod evidence;
mod left_files;
mod node_payoffs;
mod payoff;
mod resolutions;
mod rule;
mod stamp;
mod tracked;
