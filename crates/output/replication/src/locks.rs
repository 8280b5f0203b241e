//! Per-blob locks. Only one task transfers a blob at a time, so waiting tasks can reuse its result.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use domain::Digest;
use tokio::sync::{Mutex, OwnedMutexGuard};

#[derive(Default)]
pub(crate) struct Locks(parking_lot::Mutex<BTreeMap<Digest, Weak<Mutex<()>>>>);

impl Locks {
    pub(crate) async fn acquire(&self, digest: Digest) -> OwnedMutexGuard<()> {
        let acquire = {
            let mut all = self.0.lock();
            all.retain(|_, acquire| acquire.strong_count() > 0);
            let acquire = all.get(&digest).and_then(Weak::upgrade).unwrap_or_default();
            all.insert(digest, Arc::downgrade(&acquire));
            acquire
        };
        acquire.lock_owned().await
    }
}
