//! Snapshots of set-ups: what one was built from, and whether it fits a job (docs/adr/0040).

pub(crate) mod error;
pub(crate) mod facts;
pub(crate) mod manifest;
pub(crate) mod recording;
pub(crate) mod run_variables;
pub(crate) mod tracked;
