//! Knows which mirrors are in use, and has their locks.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Instant;

use tokio::sync::Mutex;

use super::damage;

#[derive(Debug, Default)]
pub(crate) struct Usage {
    mirrors: HashMap<PathBuf, MirrorUsage>,
    /// When each running operation began.
    pub(super) operations: Vec<Weak<Instant>>,
}

#[derive(Debug, Default)]
pub(super) struct MirrorUsage {
    /// Lets one task at a time fetch. Tasks that had to wait usually find their commit already fetched.
    pub(super) writing: Arc<Mutex<()>>,
    /// Keeps checks and evictions away while packs are replaced. Fetches go on. Take it after `writing`.
    pub(super) packing: Arc<Mutex<()>>,
    pub(super) used_at: Option<Instant>,
    /// When the last check for damage ended.
    pub(super) checked_at: Option<Instant>,
}

impl Usage {
    pub(super) fn mirror(&mut self, mirror: &Path) -> &mut MirrorUsage {
        self.mirrors.entry(mirror.to_owned()).or_default()
    }

    /// An operation does not say which mirrors it reads, so all count that were used since it began.
    pub(super) fn is_in_use(&self, mirror: &Path) -> bool {
        let used_at = self.mirrors.get(mirror).and_then(|usage| usage.used_at);
        self.operations.iter().filter_map(Weak::upgrade).any(|began| used_at >= Some(*began))
    }

    pub(super) fn has_met_damage(&self, since: Instant) -> bool {
        let mut used = self.mirrors.iter().filter(|(_, usage)| usage.used_at >= Some(since));
        used.any(|(mirror, usage)| usage.checked_at >= Some(since) || damage::is_suspect(mirror))
    }
}
