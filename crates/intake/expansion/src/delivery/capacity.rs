//! Limits how many deliveries a node expands at once. Each expansion holds its workflow files in memory, and
//! occupies a blocking thread while it waits for a git server.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use domain::RepoId;
use git::MAX_TOTAL_WORKFLOW_BYTES;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum total size of the workflow files that expansions hold in memory.
const MAX_BYTES: usize = 16 * MAX_TOTAL_WORKFLOW_BYTES;
/// The minimum size of a reservation. It allows at most 256 expansions, half of Tokio's blocking threads.
const MIN_BYTES: usize = MAX_BYTES / 256;
/// Maximum concurrent expansions per repository, so that one repository cannot use all the capacity.
const MAX_PER_REPOSITORY: usize = 12;

#[derive(Debug)]
pub(super) struct ExpansionCapacity {
    bytes: Arc<Semaphore>,
    per_repository: Mutex<HashMap<RepoId, Weak<Semaphore>>>,
}

/// Releases its capacity when dropped. The permits are never None, because the semaphores are never closed.
pub(super) struct Reservation {
    bytes: Option<OwnedSemaphorePermit>,
    _repository_permit: Option<OwnedSemaphorePermit>,
}

impl Default for ExpansionCapacity {
    fn default() -> Self {
        Self { bytes: Arc::new(Semaphore::new(MAX_BYTES)), per_repository: Mutex::default() }
    }
}

impl ExpansionCapacity {
    /// Waits until the maximum size of a commit's workflow files can be reserved. Shrink the reservation once
    /// the real size is known.
    pub(super) async fn reserve(&self, repo: RepoId) -> Reservation {
        let _repository_permit = self.repository_semaphore(repo).acquire_owned().await.ok();
        let bytes = Arc::clone(&self.bytes).acquire_many_owned(MAX_TOTAL_WORKFLOW_BYTES as u32).await.ok();
        Reservation { bytes, _repository_permit }
    }

    fn repository_semaphore(&self, repo: RepoId) -> Arc<Semaphore> {
        let mut all = self.per_repository.lock();
        all.retain(|_, semaphore| semaphore.strong_count() > 0);
        all.get(&repo).and_then(Weak::upgrade).unwrap_or_else(|| {
            let semaphore = Arc::new(Semaphore::new(MAX_PER_REPOSITORY));
            all.insert(repo, Arc::downgrade(&semaphore));
            semaphore
        })
    }
}

impl Reservation {
    pub(super) fn reduced_to(mut self, bytes: usize) -> Self {
        self.bytes =
            self.bytes.and_then(|mut permit| permit.split(bytes.clamp(MIN_BYTES, MAX_TOTAL_WORKFLOW_BYTES)));
        self
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn one_repository_leaves_room_for_others_and_all_leave_threads() {
        let room = ExpansionCapacity::default();
        let reserve = |repo| room.reserve(RepoId(repo)).now_or_never();
        let first: Vec<_> = (0..100).map_while(|_| reserve(0)).collect();
        assert_eq!(first.len(), MAX_PER_REPOSITORY);
        let others: Vec<_> = (1..1000).map_while(|repo| Some(reserve(repo)?.reduced_to(1))).collect();
        assert!((40..256).contains(&others.len()), "{}", others.len());
        drop(first);
        assert!(reserve(0).is_some());
    }
}
