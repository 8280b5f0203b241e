//! The order of jobs within a fair share. A higher priority counts as extra waiting time. A job's sort key
//! therefore changes only when its run is moved, and the queue needs no re-sorting.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use domain::{JobId, QueueKey, RunId, Timestamp};

use crate::ClusterState;

/// A queued job's sort key within its fair share. Lower keys start first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Turn {
    /// Jobs of the same share that are queued after this time cannot overtake this job, whatever their
    /// priority.
    pub due: Timestamp,
    /// False if the job was tried before.
    pub is_new: bool,
    pub job: JobId,
}

impl ClusterState {
    /// Returns a job's sort key, or None if the job is not queued.
    #[must_use]
    pub fn turn_of(&self, job: JobId) -> Option<Turn> {
        self.queue.get_key(&self.jobs.get(&job)?.queue_key(job)).map(|key| self.turn(key))
    }

    pub fn turn(&self, key: &QueueKey) -> Turn {
        let is_new = key.back != 0;
        // A retried job has already waited once, so count its wait from the creation of its run.
        let run = if is_new { None } else { self.runs.get(&key.job.run) };
        let bound = self.policy().wait_bound_millis((127 - i16::from(key.rank)) as i8);
        Turn { due: run.map_or(key.since, |run| run.created_at).plus_millis(bound), is_new, job: key.job }
    }

    /// Returns the queued jobs of all shares, sorted by `Turn`. Reads retried jobs up front, and all others
    /// lazily.
    pub fn turns(&self) -> impl Iterator<Item = Turn> {
        let start =
            |rank, back| QueueKey { rank, back, since: Timestamp(0), job: JobId { run: RunId(0), index: 0 } };
        // Within each priority, first attempts are already stored in order, so a k-way merge is enough.
        let mut heads = BinaryHeap::new();
        let mut rests = Vec::new();
        for rank in 0..u8::MAX {
            let tried = self.queue.range(start(rank, 0)..start(rank, 1));
            heads.extend(tried.map(|(key, ())| Reverse((self.turn(key), rank))));
            let mut new = self.queue.range(start(rank, 1)..start(rank + 1, 0));
            heads.extend(new.next().map(|(key, ())| Reverse((self.turn(key), rank))));
            rests.push(new);
        }
        std::iter::from_fn(move || {
            let Reverse((turn, rank)) = heads.pop()?;
            if turn.is_new {
                heads
                    .extend(rests[usize::from(rank)].next().map(|(key, ())| Reverse((self.turn(key), rank))));
            }
            Some(turn)
        })
    }
}
