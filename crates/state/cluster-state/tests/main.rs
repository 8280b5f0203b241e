//! Tests single queries of the state. Tests that apply commands are in `tests/rules`.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod effects;
mod holds;
mod rollback_inputs;
mod sharing;
mod stated;
