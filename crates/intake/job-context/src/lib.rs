//! Builds what a job is told when it starts: the contexts of its expressions, its variables, its secrets and its identity
//! tokens.

pub mod contexts;
pub mod identity;
pub mod job_secrets;
pub mod run_api;
