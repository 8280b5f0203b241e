//! Small helpers without side effects, for every crate.

pub mod ansi;
mod backoff;
pub mod duration;
pub mod pattern;
pub mod retry_after;
pub mod size;
pub mod text;

pub use backoff::Backoff;
