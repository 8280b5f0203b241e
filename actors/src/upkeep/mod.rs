//! The leader's children that maintain the cluster: its machines, its old data, its secrets and its signed
//! statements.

pub(crate) mod pools;
pub(crate) mod resealing;
pub(crate) mod retention;
pub(crate) mod statements;
