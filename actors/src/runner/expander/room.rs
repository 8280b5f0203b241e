//! Limits the deliveries that a node expands at the same time. Each holds its workflow files, and a blocking thread
//! while it waits for a git server.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use domain::RepoId;
use sources::MAX_WORKFLOWS_BYTES;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// For the workflow files of all deliveries.
const MAX_BYTES: usize = 16 * MAX_WORKFLOWS_BYTES;
/// A delivery counts as at least this. So they take at most half of Tokio's 512 blocking threads.
const MIN_BYTES: usize = MAX_BYTES / 256;
/// One repository must not take all the room.
const MAX_PER_REPOSITORY: usize = 12;

#[derive(Debug)]
pub(super) struct Room {
    bytes: Arc<Semaphore>,
    places: Mutex<HashMap<RepoId, Weak<Semaphore>>>,
}

/// The semaphores are never closed, so both permits are there.
pub(super) struct Reservation {
    bytes: Option<OwnedSemaphorePermit>,
    _place: Option<OwnedSemaphorePermit>,
}

impl Default for Room {
    fn default() -> Self {
        Self { bytes: Arc::new(Semaphore::new(MAX_BYTES)), places: Mutex::default() }
    }
}

impl Room {
    /// Waits until there is room for as many workflow files as a commit may have.
    pub(super) async fn reserve(&self, repo: RepoId) -> Reservation {
        let _place = self.places_of(repo).acquire_owned().await.ok();
        let bytes = Arc::clone(&self.bytes).acquire_many_owned(MAX_WORKFLOWS_BYTES as u32).await.ok();
        Reservation { bytes, _place }
    }

    fn places_of(&self, repo: RepoId) -> Arc<Semaphore> {
        let mut all = self.places.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, places| places.strong_count() > 0);
        all.get(&repo).and_then(Weak::upgrade).unwrap_or_else(|| {
            let places = Arc::new(Semaphore::new(MAX_PER_REPOSITORY));
            all.insert(repo, Arc::downgrade(&places));
            places
        })
    }
}

impl Reservation {
    pub(super) fn reduced_to(mut self, bytes: usize) -> Self {
        self.bytes = self.bytes.and_then(|mut most| most.split(bytes.clamp(MIN_BYTES, MAX_WORKFLOWS_BYTES)));
        self
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn one_repository_leaves_room_for_others_and_all_leave_threads() {
        let room = Room::default();
        let reserve = |repo| room.reserve(RepoId(repo)).now_or_never();
        let first: Vec<_> = (0..100).map_while(|_| reserve(0)).collect();
        assert_eq!(first.len(), MAX_PER_REPOSITORY);
        let others: Vec<_> = (1..1000).map_while(|repo| Some(reserve(repo)?.reduced_to(1))).collect();
        assert!((40..256).contains(&others.len()), "{}", others.len());
        drop(first);
        assert!(reserve(0).is_some());
    }
}
