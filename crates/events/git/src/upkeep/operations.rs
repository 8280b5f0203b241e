//! Runs operations on mirrors: records which mirrors they use, hands out the locks, and repeats one that met damage.

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use tokio::sync::Mutex;

use crate::Mirrors;

/// A try stops at the first damaged mirror, and a checkout with submodules reads several.
const MAX_TRIES: usize = 3;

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
