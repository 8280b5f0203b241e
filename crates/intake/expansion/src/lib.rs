//! Turns deliveries into runs. User-written files are parsed only in a child process.

pub mod delivery;
pub mod isolation;
#[cfg(test)]
mod needs_tests;
pub mod published;
pub mod run_factory;
