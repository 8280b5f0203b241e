//! Keeps mirrors sound and small. Git's own upkeep is off, because it would delete commits that reruns need.

pub(crate) mod damage;
mod eviction;
mod files;
mod inventory;
mod operations;
mod packing;
mod repair;
mod saved_packs;
mod unused;
pub(crate) mod usage;

use std::io;
use std::path::PathBuf;

pub use inventory::StoredMirror;
pub(crate) use repair::remove_stale_locks;

use crate::Error;

#[derive(Debug, thiserror::Error)]
pub enum UpkeepError {
    #[error("cannot list the mirrors: {0}")]
    List(io::Error),
    #[error("cannot pack the mirror {}: {source}", mirror.display())]
    Pack { mirror: PathBuf, source: Error },
    #[error("cannot remove the mirror {}: {source}", mirror.display())]
    Evict { mirror: PathBuf, source: Error },
}
