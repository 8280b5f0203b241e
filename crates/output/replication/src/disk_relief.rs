//! Makes this peer's copies fit on its disk: caches go, and copies move. Nothing goes before its time (docs/adr/0076).

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use cluster_state::{DiskSamples, ReplicaPolicy};
use common::error::with_context;
use common::tasks::Task;
use domain::{Blob, Capability, CopyLocation, Timestamp};
use metrics::counter;
use state_machine::{AddCopies, DropCopies, ReliefStep, RelieveDisk};
use storage::blobs::{Blobs, DiskSpace};
use traced::blocking;

use crate::ClusterStorage;
use crate::bulk::{BulkRequest, FetchError};
use crate::metrics::COPIED_BYTES;

const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// One part in this many of a disk should stay free. Copies may always take as much, whatever else fills it.
const DISK_PARTS: u64 = 10;
/// Below this many reserves, a peer refuses new copies.
const MIN_FREE_RESERVES: u64 = 4;

/// What this peer has measured of its disk.
#[derive(Default)]
pub(crate) struct DiskGauge {
    /// How many bytes its copies could take.
    room: DiskSamples,
    /// How many bytes were left until it would refuse work.
    free: DiskSamples,
    /// How many more bytes it takes from peers under pressure.
    spare: u64,
}

impl DiskGauge {
    /// Returns false if a blob would bring this peer close to pressure, so that it would have to move again.
    pub(crate) fn reserve(&mut self, size: u64) -> bool {
        self.spare.checked_sub(size).map(|rest| self.spare = rest).is_some()
    }
}

/// Includes the files that only backups need, and those that the reaper has yet to remove. Blocking.
fn bytes_on_disk(blobs: &Blobs) -> io::Result<u64> {
    let files = blobs.list()?.into_iter().filter_map(|digest| blobs.path(&digest).metadata().ok());
    Ok(files.map(|file| file.len()).sum())
}

impl ClusterStorage {
    pub(crate) async fn relieve_disk_regularly(&self) -> Infallible {
        loop {
            let blobs = self.parts.blobs.clone();
            let relieved = match blocking(move || blobs.disk_space()).await {
                Ok(space) => {
                    self.parts.tasks.watch(Task::DiskRelief, self.relieve_disk(space, clock::now())).await
                }
                Err(error) => Err(error),
            };
            self.parts.tasks.record(Task::DiskRelief, &relieved);
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Takes one sample of the disk, and the next step if the samples show pressure.
    pub async fn relieve_disk(&self, space: DiskSpace, now: Timestamp) -> io::Result<()> {
        let node = self.parts.node;
        self.forecast(space, now).await?;
        let Some(room) = self.sample_room(space, now).await? else { return Ok(()) };
        let state = self.parts.replica.state();
        if room == u64::MAX && !state.is_under_pressure(node) {
            return Ok(());
        }
        // A stale state lists what has been removed already.
        self.parts.replica.current().await.map_err(io::Error::other)?;
        let state = self.parts.replica.state();
        let own = self.local_blobs(&state);
        let stored: u64 = own.iter().map(|blob| blob.size).sum();
        let take = |step| self.record(RelieveDisk { node, step });
        let excess = stored.saturating_sub(room);
        if (excess > 0) != state.is_under_pressure(node) {
            take(if excess > 0 { ReliefStep::Warn } else { ReliefStep::End }).await?;
        }
        let caches = state.caches_to_evict(node, excess);
        if !caches.is_empty() {
            tracing::warn!(caches = caches.len(), "removing caches, because this disk is short of room");
            return take(ReliefStep::EvictCaches(caches)).await;
        }
        if excess > 0 {
            self.move_copies(own, excess).await?;
        }
        Ok(())
    }

    async fn forecast(&self, space: DiskSpace, now: Timestamp) -> io::Result<()> {
        let days_left = {
            let mut gauge = self.activity.disk.lock();
            gauge.free.add(now, space.free.saturating_sub(self.parts.blobs.reserve()));
            gauge.free.days_left()
        };

        let node = self.parts.node;
        let state = self.parts.replica.state();
        let recorded = state.disk_pressure.get(&node).and_then(|known| *known.days_left);
        if days_left == recorded || !state.release.has(Capability::DiskForecasts) {
            return Ok(());
        }
        self.record(RelieveDisk { node, step: ReliefStep::Forecast(days_left) }).await
    }

    /// Returns how many bytes this peer's copies may take. None until it has watched a tight disk for long enough.
    async fn sample_room(&self, space: DiskSpace, now: Timestamp) -> io::Result<Option<u64>> {
        let blobs = self.parts.blobs.clone();
        let share = space.total / DISK_PARTS;
        let wanted_free = share.max(blobs.reserve().saturating_mul(MIN_FREE_RESERVES));
        let room = match wanted_free.checked_sub(space.free) {
            Some(lacking) => {
                blocking(move || bytes_on_disk(&blobs)).await?.saturating_sub(lacking).max(share)
            }
            None => u64::MAX,
        };
        let mut gauge = self.activity.disk.lock();
        gauge.spare = space.free.saturating_sub(wanted_free.saturating_mul(2));
        gauge.room.add(now, room);
        Ok(if room == u64::MAX { Some(room) } else { gauge.room.recent() })
    }

    /// Moves up to `excess` bytes to peers with room, the largest blobs first.
    async fn move_copies(&self, mut own: Vec<Blob>, excess: u64) -> io::Result<()> {
        let from = self.parts.node;
        own.sort_unstable_by_key(|blob| std::cmp::Reverse(blob.size));
        let mut moved = 0;
        // The size that each peer has refused. It is asked again only for half of that.
        let mut refusals = std::collections::BTreeMap::new();
        for blob in own {
            let state = self.parts.replica.state();
            let Some(keep) = self.replicas_to_keep(&state).filter(|_| moved < excess) else { break };
            let places = state.copy_locations(&blob.digest);
            if !places.contains(&self.local_place()) || places.contains(&CopyLocation::Bucket) {
                continue;
            }
            for to in ReplicaPolicy::new(&state, keep).candidates(&blob.digest, places) {
                if refusals.get(&to).is_some_and(|size| blob.size >= size / 2) {
                    continue;
                }
                let place = CopyLocation::Node(to);
                let copied = match self.ask(to, BulkRequest::Move { blob, from }).await {
                    Ok(answer) => self.await_copy(to, blob, answer).await,
                    Err(error) => Err(error),
                };
                if matches!(copied, Err(FetchError::DiskFull)) {
                    refusals.insert(to, blob.size);
                    continue;
                }
                copied.map_err(|error| {
                    io::Error::other(with_context(
                        format!("cannot move a copy to {}", self.name(place)),
                        error,
                    ))
                })?;
                counter!(COPIED_BYTES).increment(blob.size);
                self.record(AddCopies { copies: vec![(blob.digest, place)] }).await?;
                self.record(DropCopies { node: from, digests: vec![blob.digest], keep: Some(keep) }).await?;
                moved += blob.size;
                break;
            }
        }
        Ok(())
    }
}
