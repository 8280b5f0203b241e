//! Commands of earlier releases that newer ones have replaced. Logs still contain them, and a cluster sends them until
//! all its nodes are upgraded. Each only translates itself to the command that has replaced it.

mod reruns;

pub use reruns::*;
