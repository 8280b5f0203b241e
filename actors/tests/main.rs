//! The crate's tests, in one binary: each further binary would compile and link the same code again.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod accept;
mod adoption;
mod attempts;
mod attempts_of_workflows;
mod attempts_under_stress;
mod docker_sides;
mod docker_toolkit;
mod gateway;
mod gateway_hostile;
mod leases;
mod marks;
mod one_node;
mod outbox;
mod pausing;
mod push;
mod sides;
mod store_node;
mod supervisor;
mod support;
mod trust;
mod unit;
