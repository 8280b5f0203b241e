//! Small, side-effect-free helpers that any crate may use.

pub mod ansi;
mod backoff;
pub mod disk;
pub mod duration;
pub mod encoding;
pub mod error;
pub mod live;
pub mod oom_score;
pub mod path;
pub mod pattern;
pub mod resolv_conf;
pub mod retry_after;
pub mod shell;
pub mod size;
pub mod system;
pub mod tasks;
pub mod text;

pub use backoff::Backoff;
