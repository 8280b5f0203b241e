//! Turns deliveries into runs, and gives jobs what their expressions see. Files that people wrote are parsed only
//! in a child process.

pub mod clock;
pub mod contexts;
pub mod delivery;
pub mod isolation;
pub mod job_secrets;
pub mod published;
pub mod run_factory;
