//! Small helpers without side effects, for every crate.

mod backoff;
pub mod duration;
pub mod size;
pub mod text;

pub use backoff::Backoff;
