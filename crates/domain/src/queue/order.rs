//! The order of jobs within a share. Priority is a head start in time, so a job's place never changes while it
//! waits, and nothing is sorted again.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::Policy;
use crate::{ClusterState, JobId, QueueKey, RunId, Timestamp};

/// A job's place in the order. Lower ones go first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Turn {
    /// No job that is submitted after this time goes before this one in its share, whatever its priority.
    pub due: Timestamp,
    /// False if the job was tried before.
    pub is_new: bool,
    pub job: JobId,
}

impl Policy {
    /// The longest time for which later jobs can overtake a job with this priority.
    #[must_use]
    pub fn wait_bound_millis(&self, priority: i8) -> u64 {
        (100 - i64::from(priority)).max(0) as u64 * u64::from(self.aging_seconds) * 1000
    }
}

impl ClusterState {
    /// None if the job is not queued.
    #[must_use]
    pub fn turn_of(&self, job: JobId) -> Option<Turn> {
        self.queue.get_key(&self.jobs.get(&job)?.queue_key(job)).map(|key| self.turn(key))
    }

    pub(crate) fn turn(&self, key: &QueueKey) -> Turn {
        let is_new = key.back != 0;
        // A job that was tried before has waited for its turn once. It counts as waiting since its run began.
        let run = if is_new { None } else { self.runs.get(&key.job.run) };
        let bound = self.policy().wait_bound_millis((127 - i16::from(key.rank)) as i8);
        Turn { due: run.map_or(key.since, |run| run.created_at).plus_millis(bound), is_new, job: key.job }
    }

    /// The queued jobs of all shares, in the order of their turns. Lazy, except for jobs that were tried before.
    pub fn turns(&self) -> impl Iterator<Item = Turn> {
        let start =
            |rank, back| QueueKey { rank, back, since: Timestamp(0), job: JobId { run: RunId(0), index: 0 } };
        // The new jobs of each priority are stored in order, so it is enough to merge them.
        let (mut heads, mut rests) = (BinaryHeap::new(), Vec::new());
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
