//! Tests single queries of the state. Tests that apply commands are in `tests/rules`.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod holds;
mod publishing;
mod sharing;
mod stated;
