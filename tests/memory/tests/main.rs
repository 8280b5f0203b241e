//! Checks the bounds of docs/internals/memory.md with an allocator that counts. Each test makes inputs of one family, in
//! random proportions, that multiply as much as they can. This binary is apart from the crates' own tests, because
//! a binary has only one allocator.
//!
//! `TROUPE_SEED` repeats a run, and `TROUPE_ROUNDS` makes it longer.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod allocator;
mod property;
mod steps;
mod webhooks;
mod workflows;
