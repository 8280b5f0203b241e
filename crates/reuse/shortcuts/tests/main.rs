//! The crate's tests, in one binary: each further binary would compile and link the same code again.

#![allow(clippy::unwrap_used, reason = "tests: a panic is the failure")]

mod churn;
mod node_payoffs;
mod payoff;
mod rule;
mod run_variables;
mod stamp;
mod tracked;
