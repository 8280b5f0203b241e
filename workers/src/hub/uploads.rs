//! Takes blobs from workers, and makes their copies.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use domain::{Blob, CopyLocation, Digest, NodeId, SealedLog};
use parking_lot::Mutex;
use raft_store::ProposeError;
use replication::bulk::FetchError;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use super::Hub;

/// Each upload holds one of tokio's 512 blocking threads.
const MAX_UPLOADS: usize = 128;
pub(super) const MAX_UPLOADS_PER_WORKER: usize = 8;
/// By then a link that has broken is known to be gone.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// A worker that comes back within this time has found no peer with space.
const RETURN_TIME: Duration = Duration::from_secs(60);
/// For this long, health names a disk that had no room for a log.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(24 * 3600);

pub(super) enum Failure {
    Propose(ProposeError),
    /// A blob cannot be taken, and another try would not help.
    Output(String),
    /// No peer that the worker can reach has room for a blob.
    DiskFull,
}

impl From<ProposeError> for Failure {
    fn from(error: ProposeError) -> Self {
        Self::Propose(error)
    }
}

/// The copies of blobs, and why some are missing.
type Taken = (Vec<(Digest, CopyLocation)>, BTreeSet<String>);

pub(super) struct Uploads {
    permits: Semaphore,
    /// When each worker was sent to another peer, because this one's disk is full.
    sent_away: Mutex<BTreeMap<NodeId, Instant>>,
    /// The size of the last log that was given up, and when.
    refused_log: Mutex<Option<(u64, Instant)>>,
}

impl Default for Uploads {
    fn default() -> Self {
        Self {
            permits: Semaphore::new(MAX_UPLOADS),
            sent_away: Mutex::default(),
            refused_log: Mutex::default(),
        }
    }
}

impl Hub {
    pub(super) async fn take(
        &self,
        worker: NodeId,
        blobs: BTreeSet<Blob>,
        limit: u64,
    ) -> Result<Taken, Failure> {
        let bytes = blobs.iter().map(|blob| blob.size).fold(0, u64::saturating_add);
        if bytes > limit {
            return Err(Failure::Output(format!("it has {bytes} bytes, the limit is {limit}")));
        }
        let linked = self.find(worker).ok_or(ProposeError::Unavailable)?;
        let storage = &self.parts.storage;
        for blob in &blobs {
            let _permits = (linked.uploads.acquire().await, self.uploads.permits.acquire().await);
            let mut taken = storage.take_from_worker(worker, *blob).await;
            if matches!(taken, Err(FetchError::Broken(_))) {
                sleep(RETRY_DELAY).await;
                taken = storage.take_from_worker(worker, *blob).await;
            }
            taken.map_err(|error| match error {
                FetchError::NotLinked | FetchError::TimedOut(_) => ProposeError::Unavailable.into(),
                FetchError::DiskFull if self.may_send_away(worker) => {
                    linked.control.lock().cancel();
                    ProposeError::Unavailable.into()
                }
                FetchError::DiskFull => Failure::DiskFull,
                error => Failure::Output(format!("the worker's peer cannot take it: {error}")),
            })?;
        }
        Ok(storage.replicate_taken(blobs).await)
    }

    /// A log for which no peer has room is given up, because its job must end and its machine may be rented.
    pub(super) async fn take_log(&self, worker: NodeId, log: Option<SealedLog>) -> Result<Taken, Failure> {
        let limit = self.parts.storage.max_log_bytes_of_worker();
        match self.take(worker, log.iter().map(|log| log.blob).collect(), limit).await {
            Err(Failure::DiskFull) => {
                tracing::warn!(%worker, "no room for a worker's log (raft.min_free_mib); only its live copy is kept");
                *self.uploads.refused_log.lock() = log.map(|log| (log.blob.size, Instant::now()));
                Err(Failure::DiskFull)
            }
            taken => taken,
        }
    }

    /// Returns the size of the last log that was given up, while that is recent and it would still not fit.
    pub(super) fn refused_log_bytes(&self) -> Option<u64> {
        let (bytes, at) = (*self.uploads.refused_log.lock())?;
        let blobs = &self.parts.storage.parts().blobs;
        (at.elapsed() < REFUSAL_LIFETIME && blobs.check_free_space(bytes).is_err()).then_some(bytes)
    }

    fn may_send_away(&self, worker: NodeId) -> bool {
        let mut sent = self.uploads.sent_away.lock();
        sent.retain(|_, at| at.elapsed() < RETURN_TIME);
        !sent.contains_key(&worker) && sent.insert(worker, Instant::now()).is_none()
    }
}
