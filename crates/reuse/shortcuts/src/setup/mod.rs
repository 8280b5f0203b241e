//! Snapshots of set-ups: what one was built from, and whether it fits a job (docs/adr/0040).

pub mod error;
pub mod evidence;
pub mod facts;
pub mod left_files;
pub mod manifest;
mod programs;
pub mod recording;
pub mod tracked;
