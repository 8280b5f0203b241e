//! Knows which mirrors are in use, and has their locks.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Instant;

use tokio::sync::Mutex;

use super::damage;
use crate::Mirrors;

/// A try stops at the first damaged mirror, and a checkout with submodules reads several.
const MAX_TRIES: usize = 3;

#[derive(Debug, Default)]
pub(crate) struct Usage {
    mirrors: HashMap<PathBuf, MirrorUsage>,
    /// When each running operation began.
    operations: Vec<Weak<Instant>>,
}

#[derive(Debug, Default)]
pub(super) struct MirrorUsage {
    /// Lets one task at a time fetch. Tasks that had to wait usually find their commit already fetched.
    writing: Arc<Mutex<()>>,
    /// Keeps checks and evictions away while packs are replaced. Fetches go on. Take it after `writing`.
    packing: Arc<Mutex<()>>,
    used_at: Option<Instant>,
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

    fn has_met_damage(&self, since: Instant) -> bool {
        let mut used = self.mirrors.iter().filter(|(_, usage)| usage.used_at >= Some(since));
        used.any(|(mirror, usage)| usage.checked_at >= Some(since) || damage::is_suspect(mirror))
    }
}

impl Mirrors {
    /// Runs `work`, which fetches into mirrors and reads them. None of them is evicted meanwhile. If `work` fails and
    /// one of them may be damaged, it runs again, and its fetch repairs that mirror.
    pub async fn run_operation<T, E, F>(&self, work: impl Fn() -> F) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
    {
        let mut repeats = 1..MAX_TRIES;
        loop {
            let began = self.begin_operation();
            let result = Box::pin(work()).await;
            if result.is_ok() || repeats.next().is_none() || !self.usage.lock().has_met_damage(*began) {
                return result;
            }
        }
    }

    /// The operation runs until the result is dropped.
    pub(crate) fn begin_operation(&self) -> Arc<Instant> {
        let began = Arc::new(Instant::now());
        let mut usage = self.usage.lock();
        usage.operations.retain(|operation| operation.strong_count() > 0);
        usage.operations.push(Arc::downgrade(&began));
        began
    }

    pub(crate) fn note_use(&self, mirror: &Path) {
        self.usage.lock().mirror(mirror).used_at = Some(Instant::now());
    }

    pub(crate) fn lock(&self, mirror: &Path) -> Arc<Mutex<()>> {
        Arc::clone(&self.usage.lock().mirror(mirror).writing)
    }

    pub(super) fn packing_lock(&self, mirror: &Path) -> Arc<Mutex<()>> {
        Arc::clone(&self.usage.lock().mirror(mirror).packing)
    }
}
