//! Snapshots of set-ups: what one was built from, and whether it fits a job (docs/adr/0040).

pub mod error;
pub mod facts;
pub mod manifest;
pub mod recording;
pub mod run_variables;
pub mod tracked;
